-- A row protected by fencing tokens. It stores the highest token that has written to it. One statement checks the
-- token and writes, so it changes no row if the token is stale.
CREATE TABLE IF NOT EXISTS report (id INTEGER PRIMARY KEY, text TEXT NOT NULL, token INTEGER NOT NULL);
INSERT OR IGNORE INTO report (id, text, token) VALUES (1, '', 0);
-- The statement of every writer:
--   UPDATE report SET text = :text, token = :token WHERE id = 1 AND token <= :token;
