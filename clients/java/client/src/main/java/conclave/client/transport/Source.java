package conclave.client.transport;

import conclave.client.wire.Message;

/** The answer to a call, or the messages of a stream. Its caller serialises all uses of it. */
public interface Source {
  /** Returns null if nothing has arrived. A refusal is a RejectedException, and a stream always ends with an exception. */
  Message poll() throws NoAnswer;

  /** It works even on a full heap. */
  void cancel();
}
