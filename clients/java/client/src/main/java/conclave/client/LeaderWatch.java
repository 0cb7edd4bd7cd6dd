package conclave.client;

import conclave.client.runtime.Clock;
import conclave.client.wire.Message;
import java.time.Duration;
import java.util.Optional;

/** Follows the leader of an election through any outage. A term that begins and ends while no server is reached is not reported. */
public final class LeaderWatch implements AutoCloseable {
  private final Leaders leaders;

  LeaderWatch(Engine engine, String election) {
    leaders = new Leaders(engine, Checks.name(election));
    leaders.start();
  }

  /** Returns the current state at first, and then waits for each change. Returns nothing once the watch or the client is closed. */
  public Optional<Leadership> next() throws InterruptedException {
    return leaders.next(Clock.NEVER);
  }

  /** Like {@link #next()}, but also returns nothing when the time is up. */
  public Optional<Leadership> next(Duration limit) throws InterruptedException {
    return leaders.next(limit);
  }

  /** Ends the watch. Any thread may call it. */
  @Override
  public void close() {
    leaders.stop();
  }

  static Optional<Leader> leaderIn(Message leadership) {
    return leadership.has("token") ? Optional.of(new Leader(leadership.number("token"), Bytes.in(leadership, "value"))) : Optional.empty();
  }

  private static final class Leaders extends Follower<Leadership> {
    private final String election;
    private Leadership last;

    Leaders(Engine engine, String election) {
      super(engine);
      this.election = election;
    }

    /** Each stream begins with a linearizable read, so a lagging server cannot bring an earlier leader back. */
    @Override
    void begin() {
      listen("/v1/election/observe", Message.of("name", election));
    }

    @Override
    boolean startOver() {
      last = null;
      return true;
    }

    @Override
    void onMessage(Message message) {
      onServed();
      Leadership leadership = new Leadership(leaderIn(message));
      if (!leadership.equals(last)) {
        publish(leadership, message.text("value").length());
        last = leadership;
      }
    }
  }
}
