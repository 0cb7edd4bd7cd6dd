/* A model of src/server/formation/admission.cc and removal.cc for four ids, checked exhaustively by formation_test.py.
 *
 * The cluster adds and removes members, and at some time reaches the feature level that records removals. Each server has
 * a view of that, which it may bring up to date while it is a member. A removed server keeps any view that it has had,
 * which stands for an image of its disk. If such servers are a majority of their view, they form a cluster of their own,
 * and change its members too. No member has a leader, and every --join names every server, which is the worst case.
 *
 * Each of these definitions takes out a rule, and must lead to a violation:
 *   JOIN_IS_TRUSTED    a member accepts any server that its --join names, unless it has a record
 *   ANY_RECORD_STOPS   a server believes the record of one that is not in its configuration
 *   IDS_ARE_REUSED     an id is added again although its removal is recorded
 */
#define SERVERS 4
#define CHANGES 5
#define has(set, s) (((set) >> s & 1) == 1)
#define count(set) ((set & 1) + (set >> 1 & 1) + (set >> 2 & 1) + (set >> 3 & 1))

typedef View {
  byte members;
  byte records;
  byte version; /* how many changes of the real cluster it includes */
  byte gone;    /* the truth: the servers that those changes have removed */
}
View real;
View view[SERVERS];
bool records_removals;

/* A greeting's watermark covers at most what the receiver had stored when the sender last heard from the cluster. */
#define is_vouched_for(t, s) (view[s].version >= view[t].version)
#ifdef JOIN_IS_TRUSTED
#define admits(t, s) (!has(view[t].records, s))
#else
#define admits(t, s) (!has(view[t].records, s) && (has(view[t].members, s) || is_vouched_for(t, s)))
#endif
#ifdef ANY_RECORD_STOPS
#define stops(s, t) has(view[t].records, s)
#else
#define stops(s, t) (has(view[t].records, s) && has(view[s].members, t))
#endif
#define is_image(s) (has(real.gone, s) && has(view[s].members, s))
#define has_own_cluster(s) (is_image(s) && 2 * count((view[s].members & real.gone)) > count(view[s].members))

inline forget(t, s) { view[t].gone = view[t].gone & ~(1 << s) }
inline catch_up(s) {
  view[s].members = real.members; view[s].records = real.records; view[s].version = real.version; view[s].gone = real.gone
}

proctype pair(byte me, peer) {
  do
  :: d_step { records_removals = true }
  :: d_step { has(real.members, me) -> catch_up(me) }
  :: d_step { real.version < CHANGES && has(real.members, me) && count(real.members) > 1 ->
       real.version++; real.members = real.members & ~(1 << me); real.gone = real.gone | (1 << me);
       if :: records_removals -> real.records = real.records | (1 << me) :: else fi
     }
  :: d_step {
#ifndef IDS_ARE_REUSED
       !has(real.records, me) &&
#endif
       real.version < CHANGES && !has(real.members, me) ->
       real.version++; real.members = real.members | (1 << me); real.gone = real.gone & ~(1 << me);
       /* To know of an earlier removal of this id is not to know of the next. */
       forget(0, me); forget(1, me); forget(2, me); forget(3, me);
       catch_up(me)
     }
  /* The images' own cluster removes a server, and records that. */
  :: d_step { has_own_cluster(me) && has(view[me].members, peer) ->
       view[me].members = view[me].members & ~(1 << peer); view[me].records = view[me].records | (1 << peer)
     }

  /* A member that knows of a removal keeps that server out, with a record or without. */
  :: d_step { has(real.members, me) && is_image(peer) && has(view[me].gone, peer) -> assert(!admits(me, peer)) }
  /* A member stops as removed only if it takes an image for a member. */
  :: d_step { has(real.members, me) && stops(me, peer) -> assert(has(real.gone, peer) && !has(view[me].gone, peer)) }
  od
}

init {
  byte s, t;
  atomic {
    real.members = 7;
    catch_up(0); catch_up(1); catch_up(2);
    for (s : 0 .. SERVERS - 1) {
      for (t : 0 .. SERVERS - 1) {
        if :: s != t -> run pair(s, t) :: else fi
      }
    }
  }
}
