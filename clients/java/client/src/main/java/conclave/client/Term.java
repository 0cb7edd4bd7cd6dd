package conclave.client;

import java.util.concurrent.Executor;

/** One term as the leader of an election. */
public final class Term extends Guard {
  Term(Grant grant, Executor callbacks) {
    super(grant, callbacks);
  }
}
