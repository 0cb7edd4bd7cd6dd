package conclave.client.transport;

import static conclave.client.runtime.Clock.now;

import conclave.client.ConclaveException;
import conclave.client.NotAppliedException;
import conclave.client.RejectedException;
import conclave.client.UnknownOutcomeException;
import conclave.client.runtime.Steps;
import conclave.client.runtime.Threads;
import conclave.client.runtime.Waker;
import conclave.client.wire.Limits;
import conclave.client.wire.Message;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;

/** Makes calls to the servers of a cluster. A server's refusal is a RejectedException. Any thread may use it. */
public final class Cluster {
  public static final String TXN_PATH = "/v3/kv/txn";
  public static final String RANGE_PATH = "/v3/kv/range";
  /** A server is asked to hold a call for at most this many seconds, which frees its connection and shows a silent server early. */
  public static final double HOLD_MAX = 1;

  /** A stream names one cluster, so watches of different histories cannot share it. */
  private record HubKey(Endpoint endpoint, ClusterName cluster) {}

  final Settings settings;
  final Http http;
  final ClusterChoice choice;
  final ClusterIdentityResolver identityResolver;
  final SilenceWatch silenceWatch;
  final Members members;
  final StreamDialer.Fallback fallback = new StreamDialer.Fallback();
  volatile boolean hasWorked;

  private final Map<HubKey, WatchHub> watchHubs = new ConcurrentHashMap<>();
  private final Failover.Outage outage = new Failover.Outage();
  private final Login login;
  private final Failover failover;
  private volatile double trustedUntil = Double.NEGATIVE_INFINITY;

  public Cluster(Settings settings, Threads threads) {
    this.settings = settings;
    http = new Http(settings, threads);
    choice = new ClusterChoice(settings, http, threads);
    identityResolver = new ClusterIdentityResolver(http);
    login = new Login(settings, threads, this::authenticate);
    members = new Members(settings, http, threads, choice, login);
    silenceWatch = new SilenceWatch(settings, choice, threads, members::learned);
    failover = newFailover();
  }

  public Login login() {
    return login;
  }

  public Failover newFailover() {
    return new Failover(settings, outage, members::learned, silenceWatch.inquiry::successorOf);
  }

  /**
   * Watches a session's open, attach, renewal or close. If its server turns out to be a replaced leader, the action is run on any thread,
   * perhaps repeatedly. It must not block, or take the client's monitor.
   */
  public void leaveIfReplaced(Failover of, BooleanSupplier isAnswered, Consumer<String> leave) {
    silenceWatch.add(new SilenceWatch.Wait(of.target().endpoint(), now(), isAnswered, leave));
  }

  /** Looks for another given endpoint that takes busy sessions. The action is run on another thread, for each one that is found. */
  public void findServerForBusySession(Endpoint current, Consumer<Endpoint> onFound) {
    silenceWatch.inquiry.findServerForBusySession(current, onFound);
  }

  /** Returns whether a password that has worked is now refused. */
  public boolean isPasswordRefused() {
    return login.isPasswordRefused();
  }

  /** Returns whether this is a proxy's error page that may pass. Until an endpoint has worked, it points to a wrong setting. */
  public boolean waitsOut(ConclaveException error) {
    return (hasWorked || choice.hasFoundCluster) && Refusals.ERROR_PAGE.matcher(error.reason()).lookingAt();
  }

  public void close() {
    http.close();
  }

  /** Begins a call or stream on one server. The action is run on any thread, also on this one, when the attempt should be polled. */
  public Attempt post(Endpoint endpoint, Post post, Runnable onProgress) {
    return new Attempt(this, endpoint, post, onProgress);
  }

  /** Like {@link #post}, for a watch of keys, which shares a stream with the others where it can. */
  public Source watch(Endpoint endpoint, ClusterPin pin, Message create, Runnable onProgress) {
    HubKey key = new HubKey(endpoint, pin.cluster());
    watchHubs.values().removeIf(WatchHub::hasEnded);
    while (true) {
      WatchHub hub = watchHubs.computeIfAbsent(key, absent -> new WatchHub(this, endpoint, pin));
      Source source = hub.subscribe(create, onProgress);
      if (source != null) {
        return source;
      }
      watchHubs.remove(key, hub);
    }
  }

  /** Has the thread of the connections run a short action before it next writes. Some call must have started that thread. */
  public void beforeSending(Runnable action) {
    http.beforeSending(action);
  }

  private Message authenticate(Endpoint endpoint, Message credentials) throws NoAnswer, InterruptedException {
    if (settings.tls() == null) {
      checkForPlainText(endpoint);
    }
    return ask(endpoint, new Post(Post.Kind.ALONE, Login.PATH, credentials, settings.timeout() / 2));
  }

  /** If the CA was forgotten, a port with TLS refuses the login, but only once the password has crossed the network. */
  private void checkForPlainText(Endpoint endpoint) throws NoAnswer, InterruptedException {
    Exchange.Reply reply;
    try {
      reply = http.ask(endpoint, Identity.question(settings.timeout() / 2), "", "");
    } catch (NoAnswer error) {
      throw NoAnswer.notSent(error.getMessage());
    }
    // A proxy may close this route with any other status, and still pass the login.
    if (reply.status() == 400) {
      throw Refusals.read(Identity.PATH, reply.status(), reply.message());
    }
  }

  private Message ask(Endpoint endpoint, Post post) throws NoAnswer, InterruptedException {
    return Waiting.forAnswer(onProgress -> post(endpoint, post, onProgress));
  }

  /** Makes a call on any server. A write is sent again only if it is idempotent or certainly had no effect. */
  public Steps<Message> call(String path, Message request, Effect effect) {
    return new Call(path, request, effect, null);
  }

  /** Like {@link #call}, for one page of a listing. */
  public Steps<Message> read(String path, Message request, ClusterPin pin) {
    return new Call(path, request, Effect.READ, pin);
  }

  /**
   * Makes one attempt at a read that the server may hold for {@link #HOLD_MAX}, and takes no connection from other calls. The result is
   * empty after any trouble. Only {@link #call} judges a server and chooses the next one, so a long wait never counts as silence.
   */
  public Steps<Optional<Message>> hold(String path, Message request) {
    return new Steps<>() {
      private Attempt attempt;

      @Override
      @SuppressWarnings("NullOptional") // A step returns null until it has a result.
      public Optional<Message> step(Waker waker) {
        if (attempt == null) {
          attempt = post(failover.target().endpoint(), new Post(Post.Kind.HELD, path, request, HOLD_MAX + settings.timeout() / 3), waker);
        }
        try {
          Message response = attempt.poll();
          return response == null ? null : Optional.of(response);
        } catch (NoAnswer | RejectedException trouble) {
          return Optional.empty();
        }
      }
    };
  }

  /** Returns the error of a call that no server has answered in time. */
  public NotAppliedException outageError() {
    return new NotAppliedException(failover.reason(), failover.trouble());
  }

  private final class Call implements Steps<Message> {
    private final String path;
    private final Message request;
    private final Effect effect;
    private final ClusterPin pin;
    private final double deadline = now() + settings.timeout();
    private double retryAt = Double.NEGATIVE_INFINITY;
    private Failover.Target target;
    private Attempt attempt;
    private boolean isProbe;
    private boolean isProbed;
    private UnknownOutcomeException doubt;

    Call(String path, Message request, Effect effect, ClusterPin pin) {
      this.path = path;
      this.request = request;
      this.effect = effect;
      this.pin = pin;
    }

    @Override
    public Message step(Waker waker) {
      while (attempt != null || waker.hasCome(retryAt)) {
        if (attempt == null) {
          begin(waker);
        }
        try {
          Message response = attempt.poll();
          if (response == null) {
            return null;
          }
          trustedUntil = now() + Limits.PROBE_AFTER;
          if (!isProbe) {
            failover.onSuccess();
            return response;
          }
          isProbed = true;
        } catch (NoAnswer error) {
          onFailure(error);
        } catch (RejectedException refusal) {
          // With this reason the server has proposed the write, which may still be committed.
          onFailure(refusal.reason().equals("UNKNOWN_OUTCOME") ? new NoAnswer(refusal.detail()) : refusal);
        }
        attempt = null;
      }
      return null;
    }

    private void begin(Waker waker) {
      double moment = now();
      if (http.isClosed()) {
        throw doubt != null ? doubt : new RejectedException("CLIENT_CLOSED", "the client is closed");
      }
      if (moment >= deadline && target != null) {
        throw doubt != null ? doubt : outageError();
      }
      target = failover.target();
      // A write to a silent server has an unknown outcome, so an empty read first shows that the server works.
      isProbe = effect != Effect.READ && !isProbed && moment > trustedUntil;
      Post.Kind kind = effect == Effect.COMPLETION ? Post.Kind.COMPLETION : Post.Kind.CALL;
      // The last attempt gets a fair time too. Otherwise it would hide the real cause, or leave a write in doubt.
      attempt = post(target.endpoint(), new Post(kind, isProbe ? TXN_PATH : path, List.of(isProbe ? new Message() : request),
          settings.timeout() / 3, deadline, isRepeatable() || isProbe ? moment : deadline, pin), waker);
    }

    private boolean isRepeatable() {
      return effect == Effect.READ || effect == Effect.IDEMPOTENT_WRITE;
    }

    private void onFailure(Exception error) {
      if (error instanceof RejectedException refusal && !Refusals.isServerTrouble(refusal)) {
        throw refusal.reason().equals(Refusals.ANSWER_TOO_LARGE) ? answerTooLarge(refusal) : refusal;
      }
      isProbed = false;
      trustedUntil = Double.NEGATIVE_INFINITY;
      retryAt = now() + failover.onFailure(target, error);
      if (effect == Effect.READ && error instanceof NoAnswer late && late.isTooSlow()) {
        throw new NotAppliedException("TIMED_OUT", target.endpoint() + ": " + error.getMessage());
      }
      if (effect != Effect.READ && !isProbe && error instanceof NoAnswer silence && silence.mayHaveArrived()) {
        doubt = new UnknownOutcomeException(
            "UNKNOWN_OUTCOME", "the write may have been applied: " + target.endpoint() + ": " + error.getMessage());
        if (!isRepeatable()) {
          throw doubt;
        }
      }
    }

    /** A read has the same reason as a range that is too large. A rejection would say that a write had no effect. */
    private RuntimeException answerTooLarge(RejectedException refusal) {
      return effect == Effect.READ
          ? new RejectedException("GRPC_8", refusal.detail())
          : new UnknownOutcomeException("UNKNOWN_OUTCOME", "the request was applied, but " + refusal.detail());
    }
  }
}
