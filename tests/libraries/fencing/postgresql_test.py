"""examples/fencing/postgresql.sql on a real PostgreSQL server, with holders of a real lock. `make nightly ONLY=fencing` runs it."""
import concurrent.futures
import contextlib
import sys
import unittest

import psycopg
from holder import Holder, programs_of_the_manual

import conclave
from harness import HOST, ROOT, SKIPPED, suite
from harness.postgresql import find_programs, postgresql
from harness.wait import wait_until

RECIPE = ROOT / "examples/fencing/postgresql.sql"
STALE, NOT_ENTERED = "CV001", "CV002"


class Fenced(suite.Clustered, unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.port = cls.enterClassContext(postgresql())
        super().setUpClass()
        cls.address = f"host={HOST} port={cls.port} dbname=postgres user=owner"

    def setUp(self):
        super().setUp()
        self.lock = self.key("the team's lock")
        self.sql = self.connect()
        self.sql.execute("SET client_min_messages = warning; DROP SCHEMA IF EXISTS fencing, public CASCADE; CREATE SCHEMA public")
        self.sql.execute(RECIPE.read_text())
        for table in "invoices", '"Ledger Lines"':
            self.sql.execute(f"CREATE TABLE {table} (writer text)")
            self.sql.execute("SELECT fencing.protect(%s, %s)", [table, self.lock])

    def connect(self, **more):
        return self.enterContext(contextlib.closing(psycopg.connect(self.address, autocommit=True, **more)))

    def holder(self):
        holder = self.enterContext(Holder(self.cluster.endpoints, self.lock))
        holder.do("import psycopg", f"sql = psycopg.connect({self.address!r})", f"lock = {self.lock!r}")
        return holder

    @staticmethod
    def enter(idle_max="10 minutes"):
        return f"sql.execute('SELECT fencing.enter(%s, %s, %s)', [lock, token, {idle_max!r}])"

    @staticmethod
    def write(name):
        return f"""sql.execute("INSERT INTO invoices VALUES ('{name}'); INSERT INTO \\"Ledger Lines\\" VALUES ('{name}')")"""

    def writers(self):
        return [name for (name,) in self.sql.execute('SELECT * FROM invoices UNION ALL SELECT * FROM "Ledger Lines"')]

    def refusal(self, *statements, connection=None):
        """Returns the SQLSTATE of a transaction, or None if it commits."""
        connection = connection or self.sql
        try:
            with connection.transaction():
                for statement in statements:
                    connection.execute(*([statement] if isinstance(statement, str) else statement))
        except psycopg.Error as error:
            return error.sqlstate
        return None

    def entering(self, token):
        return "SELECT fencing.enter(%s, %s)", [self.lock, token]

    def wait_until_somebody_waits(self):
        wait_until("a transaction waits", lambda: self.sql.execute("SELECT FROM pg_locks WHERE NOT granted").rowcount, 120)

    def test_a_holder_that_is_paused_before_its_transaction_is_refused(self):
        old = self.holder()
        old.do(self.enter(), self.write("early"), "sql.commit()")
        with old.paused():
            self.holder().do(self.enter(), self.write("new"), "sql.commit()")
        self.assertEqual(old.run(self.enter()), f"DatabaseError {STALE}")
        old.do("sql.rollback()")
        self.assertEqual(old.run(self.write("late")), f"DatabaseError {NOT_ENTERED}")
        self.assertEqual(self.writers(), ["early", "new"] * 2)

    def test_without_the_recipe_the_same_holder_writes_after_its_successor(self):
        self.sql.execute("DROP SCHEMA fencing CASCADE")
        old = self.holder()
        with old.paused():
            self.holder().do(self.write("new"), "sql.commit()")
        old.do(self.write("late"), "sql.commit()")
        self.assertEqual(self.writers(), ["new", "late"] * 2)

    def test_a_holder_that_is_paused_in_its_transaction_loses_all_of_it(self):
        old = self.holder()
        old.do(f"{self.enter('5 seconds')}; {self.write('old')}")
        with old.paused():
            self.holder().do(self.enter(), self.write("new"), "sql.commit()")
        self.assertNotEqual(old.run("sql.commit()"), "ok")
        self.assertEqual(self.writers(), ["new"] * 2)

    def test_a_holder_that_resumes_in_its_transaction_commits_before_its_successor_reads(self):
        old = self.holder()
        old.do(self.enter(), self.write("old"))
        with old.paused():
            new = self.holder()
            new.begin(self.enter())
            self.wait_until_somebody_waits()
        old.do("sql.commit()")
        self.assertEqual(new.answer(), "ok")
        new.do("assert sql.execute('SELECT * FROM invoices').fetchall() == [('old',)]", "sql.commit()")
        self.assertEqual(old.run(self.enter()), f"DatabaseError {STALE}")

    def test_an_old_token_that_waits_for_a_new_one_fails_at_every_isolation(self):
        for token, isolation in enumerate(["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"], start=1):
            with self.subTest(isolation), concurrent.futures.ThreadPoolExecutor() as pool:
                new = self.connect()
                with new.transaction():
                    new.execute("SELECT fencing.enter(%s, %s, '10 minutes')", [self.lock, token + 1])
                    old = pool.submit(self.refusal, f"SET TRANSACTION ISOLATION LEVEL {isolation}", self.entering(token),
                                      "INSERT INTO invoices VALUES ('old')", connection=self.connect())
                    self.wait_until_somebody_waits()
                self.assertEqual(old.result(), STALE if isolation == "READ COMMITTED" else psycopg.errors.SerializationFailure.sqlstate)

    def test_every_kind_of_write_must_enter(self):
        self.sql.execute("""
            CREATE TABLE events (day int) PARTITION BY LIST (day); CREATE TABLE monday PARTITION OF events FOR VALUES IN (1);
            CREATE TABLE logs (day int) PARTITION BY LIST (day); CREATE TABLE audit PARTITION OF logs FOR VALUES IN (1);
            CREATE TABLE old_invoices () INHERITS (invoices)""")
        for table in "monday", "events", "events", "audit", "invoices":
            self.sql.execute("SELECT fencing.protect(%s, %s)", [table, self.lock])
        self.sql.execute("CREATE TABLE tuesday PARTITION OF events FOR VALUES IN (2)")
        for write in ("INSERT INTO invoices VALUES ('')", "UPDATE invoices SET writer = ''", "DELETE FROM invoices", "TRUNCATE invoices",
                      "INSERT INTO old_invoices VALUES ('')", "INSERT INTO events VALUES (1)", "INSERT INTO monday VALUES (1)",
                      "TRUNCATE monday", "INSERT INTO tuesday VALUES (2)", "INSERT INTO logs VALUES (1)", "UPDATE logs SET day = 1",
                      "TRUNCATE logs"):
            with self.subTest(write):
                self.assertIsNone(self.refusal(self.entering(1), "INSERT INTO invoices VALUES ('')"))
                # A pool hands the same connection to the next user.
                self.assertEqual(self.refusal(write), NOT_ENTERED)
                self.assertEqual(self.refusal("SELECT fencing.enter('another lock', 1)", write), NOT_ENTERED)
                self.assertEqual(self.refusal("SAVEPOINT s", self.entering(1), "ROLLBACK TO s", write), NOT_ENTERED)
                self.assertIsNone(self.refusal("SAVEPOINT s", self.entering(1), "RELEASE s", "SAVEPOINT t", write))

    def test_the_guard_changes_no_write_and_stops_only_cascades_that_reach_its_rows(self):
        self.sql.execute("""CREATE TABLE customers (id int PRIMARY KEY); INSERT INTO customers VALUES (1), (2);
                            ALTER TABLE invoices ADD customer int REFERENCES customers ON DELETE CASCADE""")
        self.assertIsNone(self.refusal(self.entering(1), "INSERT INTO invoices VALUES ('a', 1), ('b', 1)",
                                       "DELETE FROM invoices WHERE writer = 'a'", "UPDATE invoices SET writer = 'c'"))
        self.assertEqual(self.sql.execute("SELECT * FROM invoices").fetchall(), [("c", 1)])
        self.assertIsNone(self.refusal("DELETE FROM customers WHERE id = 2"))
        self.assertEqual(self.refusal("DELETE FROM customers WHERE id = 1"), NOT_ENTERED)

    def test_the_program_of_the_manual_commits_before_it_releases(self):
        self.sql.execute("ALTER TABLE invoices ADD sent bool DEFAULT false")
        self.assertIsNone(self.refusal(self.entering(1), "INSERT INTO invoices VALUES ('a')"))
        self.sql.execute("SELECT fencing.protect('invoices', 'billing')")
        with conclave.connect(self.cluster.endpoints, timeout=60) as client:
            exec(programs_of_the_manual()[0], {"psycopg": psycopg, "client": client, "address": self.address})
        self.assertEqual(self.sql.execute("SELECT sent FROM invoices").fetchall(), [(True,)])

    def test_a_migration_that_enters_is_fenced(self):
        self.assertIsNone(self.refusal(self.entering(2), "ALTER TABLE invoices ADD sent bool"))
        self.assertEqual(self.refusal(self.entering(1), "DROP TABLE invoices"), STALE)

    def test_the_timeout_ends_with_the_transaction(self):
        def timeout():
            return self.sql.execute("SHOW idle_in_transaction_session_timeout").fetchone()[0]

        with self.sql.transaction():
            self.sql.execute(*self.entering(1))
            self.assertEqual(timeout(), "10s")
        self.assertEqual(timeout(), "0")

    def test_tokens_after_a_restore_fit_and_a_missing_one_is_refused(self):
        self.assertIsNone(self.refusal(self.entering(1_798_000_000_000_001)))
        self.assertEqual(self.refusal(self.entering(1_798_000_000_000_000)), STALE)
        self.assertEqual(self.refusal(self.entering(None)), psycopg.errors.NotNullViolation.sqlstate)

    def test_installing_it_again_keeps_the_tokens(self):
        self.assertIsNone(self.refusal(self.entering(2)))
        self.sql.execute(RECIPE.read_text())
        self.sql.execute("SELECT fencing.protect('invoices', %s)", [self.lock])
        self.assertEqual(self.refusal(self.entering(1)), STALE)

    def test_the_grants_in_its_comment_are_enough(self):
        self.sql.execute("CREATE ROLE writer LOGIN; GRANT USAGE ON SCHEMA public TO writer; GRANT INSERT ON invoices TO writer")
        for line in RECIPE.read_text().splitlines():
            if "GRANT" in line:
                self.sql.execute(line.removeprefix("--"))
        self.assertIsNone(self.refusal(self.entering(1), "INSERT INTO invoices VALUES ('')", connection=self.connect(user="writer")))


if __name__ == "__main__":
    if not find_programs():
        print("there is no PostgreSQL server: see `tools/setup.sh fencing`")
        sys.exit(SKIPPED)
    suite.main()
