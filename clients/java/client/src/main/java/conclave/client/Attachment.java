package conclave.client;

import conclave.client.core.Request;
import conclave.client.runtime.Clock;
import conclave.client.transport.Attempt;
import conclave.client.transport.Duplex;
import conclave.client.transport.NoAnswer;
import conclave.client.transport.StreamDialer;
import conclave.client.transport.Source;
import conclave.client.wire.Codecs;
import conclave.client.wire.Limits;
import conclave.client.wire.Message;
import java.util.List;
import java.util.function.Consumer;

/** Carries a session's operations and events at one server. Opening, renewing and closing are calls beside it. Callers hold the monitor. */
interface Attachment extends Source {
  void operate(Request request);

  /** Drops an operation that it still holds back. */
  default void withdraw(long sequence) {}

  /** Returns whether the session's calls must reach the same server. */
  boolean bindsCalls();

  /** Returns what a renewal that is sent now must wait for, or null. One that is bound to this server needs nothing more. */
  default StreamLiveness.Wait expectProgress(Runnable onOver) {
    return null;
  }

  /** Returns whether it was opened without the user's token. */
  boolean lacksLogin();

  /** Returns NEVER while no answer is owed on it. */
  double silentSince();

  /** The gRPC stream. */
  final class OnStream implements Attachment {
    /** This names no session, so the server answers it without asking the leader. */
    private static final byte[] PING = Codecs.SESSION_REQUEST.encode(Message.of("keep_alive", Message.of("sessions", List.of(0))));
    /** No operation has this sequence number. */
    private static final long PING_ID = -1;
    /** No valid claim is this large. A request beyond the server's limit would end the stream, and again after each retry. */
    private static final int CLAIM_BYTES_MAX = 128 << 10;

    static final StreamDialer.Method METHOD = new StreamDialer.Method("/conclave.v1.Sessions/Session", PING);

    private final Duplex stream;
    private final StreamLiveness liveness;
    private final long session;
    private final Consumer<Request> call;

    OnStream(Duplex stream, Message attach, Consumer<Request> call) {
      this.stream = stream;
      this.call = call;
      session = attach.number("session");
      liveness = new StreamLiveness(stream, session);
      stream.send(0, Codecs.SESSION_REQUEST.encode(attach), true);
    }

    @Override
    public void operate(Request request) {
      byte[] message = Codecs.SESSION_REQUEST.encode(request.forStream(session));
      if (message.length > (request.kind().startsWith("enqueue") ? Limits.SMALL_BYTES_MAX : CLAIM_BYTES_MAX)) {
        call.accept(request);
        return;
      }
      if (request.kind().equals("cancel")) {
        stream.withdraw(request.body().number("operation"));
      }
      stream.send(request.sequence(), message, request.givesBack());
    }

    @Override
    public void withdraw(long sequence) {
      stream.withdraw(sequence);
    }

    @Override
    public StreamLiveness.Wait expectProgress(Runnable onOver) {
      return liveness.expectProgress(onOver);
    }

    @Override
    public Message poll() throws NoAnswer {
      if (stream.takeLargePiece()) {
        liveness.onLargePiece();
      }
      byte[] bytes = stream.poll();
      if (bytes != null) {
        Message response = Codecs.SESSION_RESPONSE.decode(bytes);
        long sequence = response.number("sequence");
        if (response.has("kept") && response.message("kept").number("id") == 0) {
          stream.onAnswered(PING_ID);
        } else if (sequence != 0 || response.has("attached")) {
          stream.onAnswered(sequence);
        }
        liveness.onResponse(response);
        if (response.has("error") && stream.needsLogin(response.message("error").text("reason"))) {
          throw new NoAnswer(response.message("error").text("message"));
        }
        return response;
      }
      // The answer to a ping would hide that an operation is stuck.
      if (stream.takePing() && silentSince() == Clock.NEVER) {
        stream.send(PING_ID, PING, true);
      }
      return null;
    }

    @Override
    public void cancel() {
      stream.cancel();
    }

    @Override
    public boolean bindsCalls() {
      return false;
    }

    @Override
    public boolean lacksLogin() {
      return stream.lacksLogin();
    }

    @Override
    public double silentSince() {
      return stream.silentSince();
    }
  }

  /** The fall-back: a stream of events in JSON, and a call for each operation. */
  record InJson(Attempt events, Consumer<Request> call) implements Attachment {
    @Override
    public void operate(Request request) {
      call.accept(request);
    }

    @Override
    public Message poll() throws NoAnswer {
      Message event = events.poll();
      if (event != null && event.has("attached")) {
        events.extendTimeout(Limits.EVENT_SILENCE_MAX);
      }
      return event;
    }

    @Override
    public void cancel() {
      events.cancel();
    }

    @Override
    public boolean bindsCalls() {
      return true;
    }

    @Override
    public boolean lacksLogin() {
      return events.lacksLogin();
    }

    @Override
    public double silentSince() {
      return Clock.NEVER;
    }
  }
}
