package conclave.client;

import static conclave.client.runtime.Clock.now;
import static conclave.client.runtime.Threads.LOG;
import static java.lang.System.Logger.Level.DEBUG;
import static java.lang.System.Logger.Level.ERROR;

import conclave.client.core.Request;
import conclave.client.core.SessionCore;
import conclave.client.runtime.Clock;
import conclave.client.runtime.Timer;
import conclave.client.transport.Attempt;
import conclave.client.transport.Duplex;
import conclave.client.transport.Endpoint;
import conclave.client.transport.Failover;
import conclave.client.transport.NoAnswer;
import conclave.client.transport.StreamDialer;
import conclave.client.transport.Post;
import conclave.client.transport.Source;
import conclave.client.wire.Limits;
import conclave.client.wire.Message;
import conclave.client.wire.Reasons;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.function.Consumer;

/** Connects a SessionCore to the servers, with an attachment and the calls beside it. Callers hold the monitor. */
final class SessionLink {
  /** A shorter silence, in seconds, says nothing against a server. */
  private static final double SILENCE_MIN = 0.4;

  final Failover failover;

  private final Engine engine;
  private final SessionCore core;
  /** Makes a change to the core, and carries out what follows from it. */
  private final Consumer<Runnable> change;

  private final Runnable onRenewed;
  /** Has reconnect() called soon, without allocating. */
  private final Runnable onError;

  private final byte[] secret = ThisProcess.randomBytes(16);
  private final Set<Call> calls = new HashSet<>();
  /** The latest one. */
  private Attachment attachment;

  /** Where the session goes once it is ready to move. */
  private Endpoint leader;

  private double heardAt = Double.NEGATIVE_INFINITY;
  private double silenceMin = SILENCE_MIN;

  SessionLink(Engine engine, SessionCore core, Consumer<Runnable> change, Runnable onRenewed, Runnable onError) {
    this.engine = engine;
    this.core = core;
    this.change = change;
    this.onRenewed = onRenewed;
    this.onError = onError;
    failover = engine.cluster.newFailover();
  }

  void send(Request request) {
    try {
      if (request.sequence() == 0) {
        call(request);
      } else {
        attachment.operate(request);
      }
    } catch (OutOfMemoryError noMemoryOrThread) {
      onError.run();
    }
  }

  boolean isOnStream() {
    return attachment instanceof Attachment.OnStream;
  }

  private void call(Request request) {
    Call call = new Call(request);
    calls.add(call);
    if (request.sequence() == 0) {
      engine.cluster.leaveIfReplaced(failover, () -> call.isAnswered, call::leave);
    }
    call.begin();
  }

  /** Stops sending the operation with this number. Zero stands for none. */
  void withdraw(long sequence) {
    if (sequence != 0) {
      attachment.withdraw(sequence);
      for (Call call : calls.stream().filter(each -> each.request.sequence() == sequence).toList()) {
        call.cancel();
        calls.remove(call);
      }
    }
  }

  /** Starts over with the same server, as after an Error in this process, which may have cost a call or an event. */
  void reconnect() {
    abandonCalls();
    core.attach(now());
  }

  /** The session works on meanwhile, and stays where it is if no other server takes it. */
  void lookForLeader() {
    Failover.Target current = failover.target();
    engine.cluster.findServerForBusySession(current.endpoint(), found -> engine.monitor.run(() -> {
      // After a failover the answer is old, and may name the very server that has failed.
      if (failover.target().equals(current)) {
        leader = found;
        change.accept(() -> core.prepareToMove(now()));
      }
    }));
  }

  void move(double moment) {
    abandonCalls();
    failover.turnTo(leader);
    core.attach(moment);
  }

  /** A caller's time may be up before that of an attempt. If the server has been silent meanwhile, the next caller gets another one. */
  void onCallerGaveUp() {
    double begunBy = now() - silenceMin;
    if (engine.settings.endpoints().size() > 1 && heardAt < begunBy) {
      calls.stream().filter(call -> call.silentSince() <= begunBy).findAny()
          .ifPresent(unanswered -> {
            // If all servers are merely slow, impatient callers must not keep the session from being renewed.
            silenceMin *= 2;
            change.accept(() -> unanswered.failOver(new NoAnswer("no answer in time")));
          });
    }
  }

  /** Ensures that no response of an earlier incarnation reaches the core. */
  void abandonCalls() {
    calls.forEach(Call::cancel);
    calls.clear();
  }

  private static String pathOf(String kind) {
    String service = switch (kind) {
      case "open", "attach", "keep_alive", "close", "cancel" -> "session";
      case "acquire", "release" -> "lock";
      case "campaign", "resign" -> "election";
      case "join", "update", "leave" -> "group";
      case "serve", "stop_serving", "give_back" -> "pool";
      default -> "queue";
    };
    return "/v1/" + service + "/" + (kind.equals("done_many") ? "done" : kind);
  }

  /** One request. It is made under the monitor, and its answers are handled there, mostly by the thread of the connections. */
  private final class Call {
    private final Request request;
    private final Failover.Target target = failover.target();
    private final long id = core.id();
    private final long incarnation = core.incarnation();
    private final double begunAt = now();
    private final Runnable onProgress = this::onProgress;
    private final Runnable read = this::read;
    /** The time of a handshake does not count as silence. */
    private double askedAt = begunAt;
    private StreamDialer dialer;
    private Source attempt;
    private int tries;
    private Timer.Alarm repetition;
    /** A renewal may have to wait for progress on the stream, and keeps its own answer until then. */
    private StreamLiveness.Wait progress;
    private Message renewal;
    /** It has ended, or is an attach that has succeeded. */
    private volatile boolean isAnswered;

    Call(Request request) {
      this.request = request;
    }

    void begin() {
      if (request.kind().equals("attach")) {
        // The probe is a renewal that the session does not count, because it has yet to hear what it has lost.
        // In jeopardy it names no session. If only answers are lost, probes would keep the claims taken while no release can be sent.
        Message named = now() < core.safeUntil() ? identity() : new Message();
        Post probe = new Post(Post.Kind.ALONE, pathOf("keep_alive"), Message.of("identity", named), engine.settings.attemptTimeout());
        dialer = new StreamDialer(engine.cluster, target.endpoint(), Attachment.OnStream.METHOD, probe, onProgress);
      } else {
        if (request.kind().equals("keep_alive")) {
          progress = attachment.expectProgress(onProgress);
        }
        if (request.waitsForName() && repetition == null) {
          repetition = engine.threads.at(now() + 3 * engine.settings.attemptTimeout(), () -> engine.monitor.run(this::repeat));
        }
        attempt = post();
      }
    }

    /** Any thread may call this. */
    void leave(String why) {
      engine.threads.at(now(), () -> engine.monitor.run(() -> {
        if (calls.contains(this) && !isAnswered) {
          change.accept(() -> failOver(new NoAnswer(why)));
        }
      }));
    }

    double silentSince() {
      if (attempt == null && dialer != null && dialer.hasBegunHandshake()) {
        // Starting over would forget what speaks for the fall-back, and impatient callers could put that off until the session is lost.
        return Clock.NEVER;
      }
      double own = !request.waitsForName() && askedAt > heardAt ? askedAt : Clock.NEVER;
      return attempt instanceof Attachment carrier ? Math.min(own, carrier.silentSince()) : own;
    }

    /** Nothing tells whether the connection of a wait for a name is still alive, so the call is made anew from time to time. */
    private void repeat() {
      if (calls.contains(this)) {
        change.accept(() -> {
          core.operations().repeat(request.sequence());
          calls.remove(this);
          cancel();
        });
      }
    }

    private void attach(Duplex stream) {
      Consumer<Request> call = SessionLink.this::call;
      attachment = stream == null ? new Attachment.InJson(post(), call) : new Attachment.OnStream(stream, body(), call);
      attempt = attachment;
      askedAt = now();
    }

    private Attempt post() {
      Post.Kind kind = switch (request.kind()) {
        case "attach" -> Post.Kind.EVENTS;
        case "open", "keep_alive", "close" -> Post.Kind.ALONE;
        default -> request.waitsForName() ? Post.Kind.ALONE : request.givesBack() ? Post.Kind.RELEASE : Post.Kind.OPERATION;
      };
      double timeout = request.waitsForName() ? Clock.NEVER : engine.settings.attemptTimeout();
      tries++;
      return engine.cluster.post(target.endpoint(), new Post(kind, pathOf(request.kind()), body(), timeout), onProgress);
    }

    void cancel() {
      isAnswered = true;
      if (repetition != null) {
        repetition.cancel();
      }
      if (dialer != null) {
        dialer.cancel();
      }
      if (attempt != null) {
        attempt.cancel();
      }
    }

    private Message body() {
      return switch (request.kind()) {
        case "open" -> request.body().with(Message.of("session", id, "secret", secret, "description", ThisProcess.DESCRIPTION));
        case "attach" -> Message.of("session", id, "attach",
            request.body().with(Message.of("secret", secret, "can_move", engine.settings.endpoints().size() > 1)));
        case "keep_alive" -> Message.of("identity", identity());
        case "close" -> identity();
        case "acquire", "campaign" -> Message.of("identity", identity(), request.kind(), request.body(), "answer_when_claimed", true);
        default -> Message.of("identity", identity(), request.kind(), request.body());
      };
    }

    private Message identity() {
      return Message.of("session", id, "secret", secret, "incarnation", incarnation, "sequence", request.sequence(),
          "requires_event_stream", core.isAttached() && attachment.bindsCalls());
    }

    private void onProgress() {
      try {
        if (engine.monitor.isHeldByThisThread()) {
          // The session is in the middle of a change.
          engine.threads.at(now(), onProgress);
        } else {
          engine.monitor.run(read);
        }
      } catch (RuntimeException | Error error) {
        onError.run();
        LOG.log(ERROR, "Conclave: a background task has failed", error);
      }
    }

    private void read() {
      try {
        if (calls.contains(this) && attempt == null && dialer != null && dialer.poll()) {
          attach(dialer.result(engine.settings.attemptTimeout()));
        }
        for (Message message; calls.contains(this) && attempt != null && renewal == null && (message = attempt.poll()) != null; ) {
          onMessage(message);
        }
        if (calls.contains(this) && renewal != null && (progress == null || progress.hasHeard())) {
          onRenewal(renewal);
        }
      } catch (RejectedException refusal) {
        if (refusal.reason().equals("NOT_ATTACHED") && tries < Limits.CONNECTION_TRIES && !request.kind().equals("attach")) {
          begin();
        } else {
          finish(() -> onRefusal(refusal));
        }
      } catch (NoAnswer error) {
        finish(() -> failOver(error));
      } catch (RuntimeException error) {
        // A response of an unexpected shape must not leave the session deaf.
        LOG.log(DEBUG, "Conclave: cannot handle the response to " + request.kind(), error);
        finish(() -> failOver(new NoAnswer("its response cannot be read: " + error)));
      }
    }

    private void onMessage(Message message) throws NoAnswer {
      switch (request.kind()) {
        case "open" -> finish(() -> {
          core.onOpened(now());
          // The call has ended, so the session still needs its event stream.
          core.attach(now());
        });
        case "attach" -> apply(() -> onResponses(message));
        case "keep_alive" -> renewal = message;
        case "close" -> finish(core::onClosed);
        default -> {
          if (request.kind().equals("campaign")) {
            message.set("claims", List.of(Message.of("token", message.number("token"), "granted", message.has("token"))));
          }
          finish(() -> core.operations().onAnswer(request.sequence(), message));
        }
      }
    }

    /** Changes the core, unless the call was abandoned. */
    private void apply(Runnable step) {
      if (calls.contains(this)) {
        heardAt = now();
        change.accept(step);
      }
    }

    private void finish(Runnable step) {
      apply(() -> {
        step.run();
        calls.remove(this);
        cancel();
      });
    }

    private void failOver(Exception error) {
      abandonCalls();
      if (core.needsServer()) {
        core.attach(now() + failover.onFailure(target, error));
      }
    }

    private void onRefusal(RejectedException refusal) {
      if (request.sequence() == 0 && engine.cluster.waitsOut(refusal)) {
        failOver(refusal);
      } else if (!request.kind().equals("keep_alive")) {
        core.onError(now(), request.sequence(), refusal.reason(), refusal.detail());
        if (core.needsServer() && !core.isAttached()) {
          failOver(refusal);
        }
      } else if (Reasons.STREAM_TROUBLE.contains(refusal.reason())) {
        failOver(refusal);
      } else {
        core.onRenewalRefused(now(), refusal.reason(), refusal.detail());
      }
    }

    /** Handles all that has arrived in one change. */
    private void onResponses(Message first) {
      double moment = now();
      try {
        for (Message response = first; response != null; response = attempt.poll()) {
          core.onResponse(moment, response);
          isAnswered = core.isAttached();
          if (response.has("ended")) {
            throw new NoAnswer("it has sent the session away");
          }
          if (response.has("error") && !core.isAttached()) {
            failOver(new RejectedException(response.message("error").text("reason"), response.message("error").text("message")));
            return;
          }
        }
      } catch (NoAnswer error) {
        failOver(error);
      }
    }

    private void onRenewal(Message response) throws NoAnswer {
      if (!response.has("kept")) {
        throw new NoAnswer("it did not confirm the renewal");
      }
      finish(() -> {
        change.accept(() -> {}); // If the answer is late, the grants must first learn that their time was up.
        core.onRenewed(now(), begunAt);
        core.onPlace(response.message("place"));
        failover.onSuccess();
        silenceMin = SILENCE_MIN;
        onRenewed.run();
      });
      if (attachment.lacksLogin()) {
        try {
          engine.threads.async(this::logIn);
        } catch (OutOfMemoryError noMemoryOrThread) {
          // The next renewal tries again.
        }
      }
    }

    /** A session from before access control is renewed without a token, but gets no new work until it has shown one. */
    private Void logIn() throws InterruptedException {
      if (engine.cluster.login().logInIfEnabled(target.endpoint())) {
        engine.monitor.run(() -> {
          if (attachment.lacksLogin() && core.isAttached()) {
            change.accept(SessionLink.this::reconnect);
          }
        });
      }
      return null;
    }
  }
}
