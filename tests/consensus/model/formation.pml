/* A model of src/server/formation for three servers, checked exhaustively by formation_test.py.
 *
 * The operator founds, restores, wipes and copies directories in any order, and the servers react whenever they like.
 * A server that is down or cut off is one that takes no step. Raft is taken as correct among servers of one history. A
 * clone that runs beside its original gets no frames, because servers send only to a member's own address, so a copy
 * matters only once it takes the original's place.
 *
 * Members never leave here. removals.pml covers that.
 *
 * Each of these definitions brings back an older rule, and must lead to a violation:
 *   RESTORES_HAVE_NO_GENERATION   two restores of one snapshot look alike
 *   CLAIMS_ARE_IGNORED            an empty server founds a cluster although its old one calls
 *   ONLY_IDS_ARE_COMPARED         a twin, which `init` on a list of one has founded under the old id, goes on
 *   PREPARED_SERVERS_JOIN         a prepared server takes the generation of a running peer, and votes at once
 */
#define HISTORIES 3 /* how many the operator may create */
#define LISTED 1    /* the cluster id that derives from --join */
#define RESTORED 2  /* the one that derives from the snapshot */
#define LIST_OF_ONE(s) (RESTORED + HISTORIES + 1 + s)

mtype = { EMPTY, PREPARED, DATA, SUPERSEDED };
typedef Directory {
  mtype kind = EMPTY;
  byte cluster;
  byte generation;
  byte history;  /* the truth, which no server can read */
  bool is_alone; /* founded by a plain start or on a list of one, and not grown; all others have the three servers as members */
}
#define IMAGE 3
Directory disk[4]; /* disk[IMAGE] is a copy that the operator keeps */
byte image_of;
byte histories;
byte founders[HISTORIES + 1]; /* by history: a bit for each server that has begun it as a voter */

/* A process forgets these when it ends. */
bool is_claimed[3]; /* a server of another history has called it a member */
byte offer[3];      /* the generation whose offer lists its nonce */

#define has_data(s) (disk[s].kind == DATA)
#define counts_all(s) (has_data(s) && !disk[s].is_alone)
#define accept(s, t) (has_data(s) && has_data(t) && disk[s].cluster == disk[t].cluster && \
  (disk[s].generation == disk[t].generation || disk[s].generation == 0 || disk[t].generation == 0))
#ifdef ONLY_IDS_ARE_COMPARED
#define names_differ(s, t) (disk[s].cluster != disk[t].cluster)
#else
#define names_differ(s, t) (disk[s].cluster != disk[t].cluster || disk[s].generation != disk[t].generation)
#endif
#define has_quorum(s) (has_data(s) && (disk[s].is_alone || accept(s, (s + 1) % 3) || accept(s, (s + 2) % 3)))

inline write(s, new_kind, new_cluster, new_generation, new_history, alone) {
  disk[s].kind = new_kind; disk[s].cluster = new_cluster; disk[s].generation = new_generation;
  disk[s].history = new_history; disk[s].is_alone = alone
}
inline copy(to, from) {
  write(to, disk[from].kind, disk[from].cluster, disk[from].generation, disk[from].history, disk[from].is_alone)
}
inline restart(s) { is_claimed[s] = false; offer[s] = 0 }
inline begin(s, number) {
  /* Rule 7: a server that began this history before may have voted in it, and has forgotten that. */
  assert((founders[number] & (1 << s)) == 0);
  founders[number] = founders[number] | (1 << s);
#ifdef RESTORES_HAVE_NO_GENERATION
  write(s, DATA, RESTORED, 0, number, false);
#else
  write(s, DATA, RESTORED, number, number, false);
#endif
  offer[s] = 0
}

/* The steps of machine `me` towards the machine `peer`. `third` is the remaining one. */
proctype machine(byte me, peer, third) {
  do
  /* The operator. */
  :: d_step { restart(me) }
  :: d_step { restart(me); write(me, EMPTY, 0, 0, 0, false) }
  :: d_step { restart(me); write(me, PREPARED, RESTORED, 0, 0, false) }
  :: d_step { copy(IMAGE, me); image_of = me }
  :: d_step { image_of == me -> restart(me); copy(me, IMAGE) }
  :: d_step { has_data(me) && disk[me].is_alone -> disk[me].is_alone = false; is_claimed[me] = false } /* member add */
  :: d_step { /* conclave init */
       histories < HISTORIES && !is_claimed[me] && disk[0].kind == EMPTY && disk[1].kind == EMPTY && disk[2].kind == EMPTY ->
       histories++;
       write(me, DATA, LISTED, histories, histories, false); copy(peer, me); copy(third, me)
     }

  /* A plain start on an empty directory has listened, and founds a cluster with a random id. */
  :: d_step {
#ifndef CLAIMS_ARE_IGNORED
       !is_claimed[me] &&
#endif
       histories < HISTORIES && disk[me].kind == EMPTY ->
       histories++;
       write(me, DATA, RESTORED + histories, histories, histories, true)
     }
  /* So has `init` on a list of one, whose cluster has the same id each time. */
  :: d_step { !is_claimed[me] && histories < HISTORIES && disk[me].kind == EMPTY ->
       histories++;
       write(me, DATA, LIST_OF_ONE(me), histories, histories, true)
     }
  /* The peer's greeting arrives. */
  :: d_step { counts_all(peer) && (disk[me].kind == EMPTY || disk[me].is_alone) && disk[me].history != disk[peer].history ->
       is_claimed[me] = true;
#ifndef CLAIMS_ARE_IGNORED
       if :: has_data(me) && names_differ(me, peer) -> write(me, SUPERSEDED, 0, 0, 0, false) :: else fi
#endif
     }
  /* A leader admits an empty member under a new incarnation. One that has just added members may still be their only voter. */
  :: d_step { disk[me].kind == EMPTY && counts_all(peer) && (has_quorum(peer) || disk[peer].cluster > RESTORED) ->
       copy(me, peer); is_claimed[me] = false
     }

  /* A majority of prepared servers meets, and one of them makes an offer that lists their nonces. */
  :: atomic { histories < HISTORIES && disk[me].kind == PREPARED && disk[peer].kind == PREPARED ->
       histories++;
       offer[me] = histories; offer[peer] = histories;
       if :: disk[third].kind == PREPARED -> offer[third] = histories :: skip fi
     }
  :: d_step { offer[me] != 0 -> begin(me, offer[me]) }
  /* A prepared server finds that a generation already has a leader. */
  :: d_step { disk[me].kind == PREPARED && disk[peer].cluster == RESTORED && has_quorum(peer) ->
#ifdef PREPARED_SERVERS_JOIN
       begin(me, disk[peer].history)
#else
       offer[me] = 0; write(me, EMPTY, 0, 0, 0, false)
#endif
     }

  /* Rule 7: servers that take each other's frames have one history. */
  :: d_step { accept(me, peer) -> assert(disk[me].history == disk[peer].history) }
  /* Rule 9: a server that its cluster has reached does not serve as a second one. */
  :: d_step { is_claimed[me] && has_data(me) -> assert(!disk[me].is_alone) }
  od
}

init {
  atomic {
    run machine(0, 1, 2); run machine(0, 2, 1);
    run machine(1, 0, 2); run machine(1, 2, 0);
    run machine(2, 0, 1); run machine(2, 1, 0)
  }
}
