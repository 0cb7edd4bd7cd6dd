/* A model of Raft's log with holes, their repair, and catching up before an election, for three servers. It follows
 * src/raft/follower.cc and log_fetcher.cc, and raft_test.py checks it exhaustively.
 *
 * There is no network. history[T] is the log of term T's leader, and a server may receive any entry of it at any later
 * time, which covers lost, repeated, reordered and late messages. Every log is a prefix of some history, which is
 * asserted, so fetches read from the histories too. Writes are durable at once. Snapshots and changes of members are
 * left to the search in tests/consensus/search.
 *
 * Each of these definitions plants a bug, and must lead to a violation:
 *   HOLE_LOWERS_VOTE         a server votes by the part of its log before a hole
 *   REPAIR_FROM_ANY_LOG      a hole is filled with whatever a peer has at its index
 *   HOLE_LOSES_TERM          a hole is filled with any entry whose term fits between those of its neighbours
 *   CATCH_UP_BY_LENGTH       a server fetches a longer log whose last term is lower
 *   CATCH_UP_KEEPS_TERM      a server fetches without entering the term of the peer's last entry
 *   OVERWRITE_IN_SAME_TERM   a server that catches up overwrites entries without entering the next term
 */
#define TERMS 4
#define SIZE 3
#define DAMAGES 1

typedef Log { byte size; byte at[SIZE + 1] } /* at[i] is the term of entry i, and at[0] is 0 */
Log log[3];
byte holes[3]; /* bit i is set if entry i is a hole */
byte term[3];
bool leads[3];

/* The truth, which no server can read. */
Log history[TERMS + 1];
byte leader_of[TERMS + 1];
Log committed;
byte acknowledged[3]; /* the highest index, in the server's present term */
byte damages;

hidden byte j, next_term;

#define higher(a, b) ((a) > (b) -> (a) : (b))
#define is_hole(s, i) ((holes[s] >> (i)) & 1)
#define readable(s) (is_hole(s, 1) -> 0 : (is_hole(s, 2) -> 1 : (is_hole(s, 3) -> 2 : log[s].size)))
#define last_term(s) log[s].at[log[s].size]
#define matches(s, T, i) ((i) <= readable(s) && log[s].at[i] == history[T].at[i])
#define is_above(t, i, u, k) ((t) > (u) || ((t) == (u) && (i) > (k)))

#ifdef HOLE_LOWERS_VOTE
#define votes_by(s) readable(s)
#else
#define votes_by(s) log[s].size
#endif
#define grants(v, c) (!is_above(log[v].at[votes_by(v)], votes_by(v), last_term(c), log[c].size))

#ifdef REPAIR_FROM_ANY_LOG
#define fits_hole(s, i, t) true
#elif defined(HOLE_LOSES_TERM)
#define fits_hole(s, i, t) ((t) == log[s].at[i] || ((i) < log[s].size && (t) <= log[s].at[((i) + 1) % (SIZE + 1)]))
#else
#define fits_hole(s, i, t) ((t) == log[s].at[i])
#endif

#ifdef CATCH_UP_BY_LENGTH
#define is_behind(s, T) (log[s].size < history[T].size)
#else
#define is_behind(s, T) is_above(T, history[T].size, last_term(s), log[s].size)
#endif

inline enter(s, T) {
  if
  :: T > term[s] -> term[s] = T; leads[s] = false; acknowledged[s] = 0
  :: else
  fi
}

inline append_own(s) {
  log[s].size++;
  log[s].at[log[s].size] = term[s];
  history[term[s]].size = log[s].size;
  for (j : 1 .. log[s].size) { history[term[s]].at[j] = log[s].at[j] }
  skip
}

/* Raft::merge_entries, for one entry that follows a matching position. */
inline merge(s, i, t) {
  if
  :: is_hole(s, i) && fits_hole(s, i, t) ->
     log[s].at[i] = t;
     holes[s] = holes[s] & ~(1 << i)
  :: !(is_hole(s, i) && fits_hole(s, i, t)) && log[s].at[i] != t ->
     assert(i > acknowledged[s]); /* A follower never drops an acknowledged entry within a term. */
     for (j : i .. SIZE) { log[s].at[j] = 0 }
     log[s].at[i] = t;
     log[s].size = i;
     holes[s] = holes[s] & ((1 << i) - 1)
  :: else
  fi;
  /* Log Matching holds for the whole log, so a repair needs no checksum, and what follows a hole stays trusted. */
  for (j : 1 .. log[s].size) { assert(log[s].at[j] == history[last_term(s)].at[j]) }
  assert(last_term(s) <= term[s]) /* A server never again acknowledges to a leader from before its last entry. */
}

inline elect(c, v) {
  /* The servers are alike, so one first election is enough. */
  d_step { holes[c] == 0 && log[c].size < SIZE && higher(term[c], term[v]) < TERMS && grants(v, c) &&
           (history[1].size > 0 || (c == 0 && v == 1)) ->
    next_term = higher(term[c], term[v]) + 1;
    printf("server %d is elected in term %d by server %d\n", c + 1, next_term, v + 1);
    assert(history[next_term].size == 0);
    /* Leader Completeness: neither a hole nor catching up loses a committed entry. */
    for (j : 1 .. committed.size) { assert(log[c].at[j] == committed.at[j]) }
    enter(c, next_term);
    enter(v, next_term);
    leads[c] = true;
    leader_of[next_term] = c;
    append_own(c)
  }
}

inline propose(s) {
  d_step { leads[s] && log[s].size < SIZE -> printf("server %d appends\n", s + 1); append_own(s) }
}

inline receive(s, T, i) {
  d_step { (T > term[s] || (T == term[s] && (i > acknowledged[s] || is_hole(s, i)))) && i <= history[T].size &&
           leader_of[T] != s && matches(s, T, i - 1) ->
    printf("server %d gets entry %d from the leader of term %d\n", s + 1, i, T);
    enter(s, T);
    merge(s, i, history[T].at[i]);
    acknowledged[s] = higher(acknowledged[s], i);
    if
    :: history[T].at[i] == T -> /* With the leader, that is a majority. */
       for (j : 1 .. i) {
         assert(j > committed.size || committed.at[j] == history[T].at[j]);
         committed.at[j] = history[T].at[j]
       }
       committed.size = higher(committed.size, i)
    :: else
    fi
  }
}

inline repair(s, T, i) {
  d_step { is_hole(s, i) && i <= history[T].size && matches(s, T, i - 1) && fits_hole(s, i, history[T].at[i]) ->
    printf("server %d repairs entry %d from a log of term %d\n", s + 1, i, T);
    merge(s, i, history[T].at[i])
  }
}

/* Fetching acknowledges nothing. */
inline catch_up(s, T, i) {
  d_step { !leads[s] && holes[s] == 0 && i <= history[T].size && is_behind(s, T) && matches(s, T, i - 1) &&
           log[s].at[i] != history[T].at[i] && (i > log[s].size || higher(term[s], T) < TERMS) ->
    printf("server %d fetches entry %d from a log of term %d\n", s + 1, i, T);
#ifndef CATCH_UP_KEEPS_TERM
    enter(s, T);
#endif
    assert(i > log[s].size || log[s].at[i] < T); /* An overwritten entry is of an earlier term than the peer's last. */
#ifndef OVERWRITE_IN_SAME_TERM
    next_term = term[s] + (i <= log[s].size);
    enter(s, next_term);
#endif
    merge(s, i, history[T].at[i])
  }
}

inline restart(s) {
  d_step { leads[s] -> printf("server %d restarts\n", s + 1); leads[s] = false }
}

inline damage(s, i) {
  d_step { !leads[s] && damages < DAMAGES && i <= log[s].size && !is_hole(s, i) ->
    printf("server %d loses entry %d\n", s + 1, i);
    damages++;
    holes[s] = holes[s] | 1 << i
  }
}

#define ENTRY(T, i) :: receive(_pid, T, i) :: repair(_pid, T, i) :: catch_up(_pid, T, i)
#define TERM(T) ENTRY(T, 1) ENTRY(T, 2) ENTRY(T, 3)

active [3] proctype server() {
end:
  do
  :: elect(_pid, (_pid + 1) % 3)
  :: elect(_pid, (_pid + 2) % 3)
  :: propose(_pid)
  :: restart(_pid)
  :: damage(_pid, 1)
  :: damage(_pid, 2)
  :: damage(_pid, 3)
  TERM(1) TERM(2) TERM(3) TERM(4)
  od
}
