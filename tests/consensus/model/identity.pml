/* A model of incarnations, watermarks and readmission, for three servers. It follows src/raft/identity_verifier.cc, and
 * raft_test.py checks it exhaustively.
 *
 * Server 0 restarts at will, and once comes back with an earlier state of its disk, or with none. The others keep their
 * disks and their watermarks, and both answer each start in time: raft.md states what happens otherwise. A request and
 * its reply are one step, because a reply from an earlier boot is refused once the new boot has said Hello. A log has
 * only the leaders' first entries and the two configurations that readmit server 0.
 *
 * Each of these definitions plants a bug, and must lead to a violation:
 *   ACTS_UNPROVEN             a server votes and counts before its peers have answered
 *   ENTERS_TERM_UNPROVEN      a server stores a newer term before its peers have answered
 *   VOTES_IN_RECOVERED_TERM   a restarted server votes in a term that it has stored without a vote
 *   NEW_IDENTITY_COUNTS       a new incarnation counts in the place of the old one
 *   POSITION_BEFORE_TERM      watermarks compare by position first
 * These three leave the assumptions, and show that raft.md must state its limits:
 *   ONE_ANSWER_IS_ENOUGH      a peer is too slow to answer
 *   PEERS_FORGET              a peer restarts before it has stored its watermark
 *   LEADER_TELLS_LATE         a leader counts its own disk for a commit, and crashes before it has told a follower
 */
#define TERMS 3
#define SIZE 3
#define NOBODY 3

/* An entry is its term times 4, plus the configuration that is in effect from it on. */
#define OLD 0   /* lists the first incarnation of server 0 */
#define JOINT 1 /* lists both */
#define NEW 2   /* lists the second */
#define term_of(entry) ((entry) >> 2)
#define configuration_of(entry) ((entry) & 3)

typedef Disk { byte term; byte vote = NOBODY; bool is_new; byte size; byte at[SIZE + 1] }
#define SAVED 3
Disk disk[4]; /* disk[SAVED] is an earlier state of disk[0]. `is_new` is set once server 0 has its second incarnation. */
mtype = { FOLLOWER, CANDIDATE, LEADER };
mtype role[3] = FOLLOWER;
typedef Progress { byte peer[3] }
Progress match[3]; /* A leader's view: the acknowledged index of each peer. For a candidate, 1 is a vote. */

/* Server 0, in its present boot. */
bool is_proven = true;
byte answers; /* a bit for each peer */
byte recovered; /* the rank of its disk at the start */
bool is_in_recovered_term;
/* What each peer knows server 0 to have stored in this boot and in earlier ones, as ranks. */
byte watermark[3], earlier_watermark[3];

/* The truth, which no server can read. */
mtype = { INTACT, COPIED, DAMAGED };
mtype fault = INTACT;
byte led_terms; /* a bit for each */
byte committed[SIZE + 1], committed_in[SIZE + 1];

hidden byte j, k;

#define higher(a, b) ((a) > (b) -> (a) : (b))
#define last(s) disk[s].at[disk[s].size]
#define position(entry, index) (term_of(entry) << 2 | (index))
#define last_position(s) position(last(s), disk[s].size)
#ifdef POSITION_BEFORE_TERM
#define rank(term, at) ((at) << 2 | (term))
#else
#define rank(term, at) ((term) << 4 | (at))
#endif

#ifdef ACTS_UNPROVEN
#define may_act(s) true
#else
#define may_act(s) (s != 0 || is_proven)
#endif
#ifdef ENTERS_TERM_UNPROVEN
#define may_enter_term(s) true
#else
#define may_enter_term(s) may_act(s)
#endif
#ifdef VOTES_IN_RECOVERED_TERM
#define may_have_forgotten_vote(s) false
#else
#define may_have_forgotten_vote(s) (s == 0 && is_in_recovered_term)
#endif
#ifdef NEW_IDENTITY_COUNTS
#define is_voter(s, configuration) true
#else
#define is_voter(s, configuration) (s != 0 || (configuration) == (disk[0].is_new -> NEW : OLD))
#endif
/* In a joint configuration, server 0 is in only one half, so the other two are needed. */
#define counts(l, s, i) ((l == s || match[l].peer[s] >= (i)) && is_voter(s, configuration_of(last(l))))
#define has_quorum(l, i) (counts(l, 0, i) + counts(l, 1, i) + counts(l, 2, i) >= 2)

inline step_down(s) {
  role[s] = FOLLOWER;
  match[s].peer[0] = 0;
  match[s].peer[1] = 0;
  match[s].peer[2] = 0
}

inline enter(s, T) {
  if
  :: T > disk[s].term ->
     disk[s].term = T;
     disk[s].vote = NOBODY;
     is_in_recovered_term = is_in_recovered_term && s != 0;
     step_down(s)
  :: else
  fi
}

/* Each message of server 0 shows its term, and an acknowledgement or an append also shows a position. */
inline hear(receiver, sender, acknowledged) {
  if
  :: sender == 0 && !disk[0].is_new -> watermark[receiver] = higher(watermark[receiver], rank(disk[0].term, acknowledged))
  :: else
  fi
}

inline append(s, configuration) {
  disk[s].at[disk[s].size + 1] = disk[s].term << 2 | configuration;
  disk[s].size++
}

inline campaign(c) {
  d_step { role[c] != LEADER && may_act(c) && is_voter(c, configuration_of(last(c))) && disk[c].term < TERMS &&
           disk[c].size < SIZE ->
    k = disk[c].term + 1;
    printf("server %d campaigns in term %d\n", c, k);
    enter(c, k);
    disk[c].vote = c;
    role[c] = CANDIDATE
  }
}

inline learn_term(s, from) {
  d_step { disk[from].term > disk[s].term && may_enter_term(s) ->
    printf("server %d learns term %d\n", s, disk[from].term);
    enter(s, disk[from].term);
    hear(s, from, 0)
  }
}

inline grant(v, c) {
  d_step { role[c] == CANDIDATE && disk[v].term == disk[c].term && disk[v].vote == NOBODY && may_act(v) &&
           !may_have_forgotten_vote(v) && last_position(c) >= last_position(v) ->
    printf("server %d votes for server %d\n", v, c);
    disk[v].vote = c;
    match[c].peer[v] = 1;
    hear(c, v, 0);
    hear(v, c, 0);
    if
    :: has_quorum(c, 1) ->
       assert(((led_terms >> disk[c].term) & 1) == 0); /* Election Safety */
       led_terms = led_terms | 1 << disk[c].term;
       /* Leader Completeness: no quorum relies on a server that has forgotten what it acknowledged. */
       for (j : 1 .. SIZE) { assert(committed[j] == 0 || committed_in[j] > disk[c].term || disk[c].at[j] == committed[j]) }
       step_down(c);
       role[c] = LEADER;
       append(c, configuration_of(last(c)))
    :: else
    fi
  }
}

/* The follower gets the leader's log up to index i. */
inline replicate(l, s, i) {
  d_step { role[l] == LEADER && disk[s].term == disk[l].term && i <= disk[l].size && i > match[l].peer[s] ->
    printf("server %d gets the log of server %d up to %d\n", s, l, i);
    step_down(s);
#ifdef LEADER_TELLS_LATE
    hear(s, l, 0);
#else
    hear(s, l, last_position(l));
#endif
    if
    :: disk[s].at[i] != disk[l].at[i] ->
       disk[s].size = i;
       for (j : 1 .. SIZE) { disk[s].at[j] = (j <= i -> disk[l].at[j] : 0) }
       skip
    :: else
    fi;
    hear(l, s, position(disk[l].at[i], i));
    match[l].peer[s] = (may_act(s) -> i : 0);
    if
    :: term_of(disk[l].at[i]) == disk[l].term && has_quorum(l, i) ->
       for (j : 1 .. i) {
         assert(committed[j] == 0 || committed[j] == disk[l].at[j]); /* State Machine Safety */
         committed_in[j] = (committed[j] == 0 -> disk[l].term : committed_in[j]);
         committed[j] = disk[l].at[j]
       }
       skip
    :: else
    fi
  }
}

/* The leader swaps the incarnations by an ordinary joint change, once the new one has caught up. */
inline readmit(l) {
  d_step { role[l] == LEADER && l != 0 && disk[0].is_new && disk[l].size < SIZE && configuration_of(last(l)) != NEW &&
           has_quorum(l, disk[l].size) && (configuration_of(last(l)) == JOINT || match[l].peer[0] == disk[l].size) ->
    printf("server %d appends the next configuration\n", l);
    append(l, configuration_of(last(l)) + 1)
  }
}

inline copy_disk(from, to) {
  disk[to].term = disk[from].term;
  disk[to].vote = disk[from].vote;
  disk[to].size = disk[from].size;
  for (j : 1 .. SIZE) { disk[to].at[j] = disk[from].at[j] }
  skip
}

inline forget_saved_disk() {
  disk[SAVED].term = 0;
  disk[SAVED].vote = NOBODY;
  disk[SAVED].size = 0;
  for (j : 1 .. SIZE) { disk[SAVED].at[j] = 0 }
  skip
}

/* The peers discard what they know of the old incarnation's progress. */
inline take_new_identity() {
  disk[0].is_new = true;
  is_proven = true;
  answers = 0;
  recovered = 0;
  for (j : 1 .. 2) { watermark[j] = 0; earlier_watermark[j] = 0; match[j].peer[0] = 0 }
  skip
}

inline start() {
  step_down(0);
  is_proven = false;
  answers = 0;
  recovered = rank(disk[0].term, last_position(0));
  is_in_recovered_term = true;
  for (j : 1 .. 2) { earlier_watermark[j] = higher(earlier_watermark[j], watermark[j]); watermark[j] = 0 }
  skip
}

inline answer(p) {
  d_step { !is_proven && ((answers >> p) & 1) == 0 ->
    printf("server %d answers the Hello\n", p);
    match[p].peer[0] = 0;
    answers = answers | 1 << p;
    hear(p, 0, 0);
    if
    :: earlier_watermark[p] > recovered ->
       assert(fault == DAMAGED); /* Watermarks never make an intact disk look rolled back. */
       take_new_identity()
#ifdef ONE_ANSWER_IS_ENOUGH
    :: earlier_watermark[p] <= recovered ->
#else
    :: earlier_watermark[p] <= recovered && answers == 6 ->
#endif
       is_proven = true;
       answers = 0;
       recovered = 0
    :: else
    fi
  }
}

#define PAIR(s, other) :: learn_term(s, other) :: grant(s, other) \
  :: replicate(s, other, 1) :: replicate(s, other, 2) :: replicate(s, other, 3)

active [3] proctype server() {
end:
  do
  :: campaign(_pid)
  :: readmit(_pid)
  :: d_step { role[_pid] == LEADER -> printf("server %d steps down\n", _pid); step_down(_pid) }
  PAIR(_pid, (_pid + 1) % 3)
  PAIR(_pid, (_pid + 2) % 3)
  od
}

active proctype environment() {
end:
  do
  :: answer(1)
  :: answer(2)
  :: d_step { fault == INTACT -> printf("the disk is copied\n"); fault = COPIED; copy_disk(0, SAVED) }
  :: d_step { !disk[0].is_new -> printf("server 0 restarts\n"); start() }
  :: d_step { fault == COPIED -> printf("the copy is put back\n"); fault = DAMAGED; copy_disk(SAVED, 0); forget_saved_disk(); start() }
  :: d_step { fault == INTACT -> printf("the disk is lost\n"); fault = DAMAGED; copy_disk(SAVED, 0); start(); take_new_identity() }
#ifdef PEERS_FORGET
  :: d_step { printf("server 1 restarts\n"); step_down(1); watermark[1] = 0; earlier_watermark[1] = 0 }
#endif
  od
}
