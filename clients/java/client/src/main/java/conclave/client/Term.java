package conclave.client;

import conclave.client.runtime.Threads;

/** One term as the leader of an election. */
public final class Term extends Guard {
  Term(Grant grant, Threads threads) {
    super(grant, threads);
  }
}
