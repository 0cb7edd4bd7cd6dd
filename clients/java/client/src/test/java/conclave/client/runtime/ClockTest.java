package conclave.client.runtime;

import static org.junit.jupiter.api.Assertions.assertEquals;

import org.junit.jupiter.api.Test;

class ClockTest {
  private long monotonicMillis = 5;
  private long wallMillis = 1_800_000_000_000L;
  private long pauseAfterWall;
  private final Clock clock = new Clock(() -> monotonicMillis * 1_000_000, () -> {
    long read = wallMillis;
    pass(pauseAfterWall, pauseAfterWall);
    return read;
  });

  private void pass(long monotonic, long wall) {
    monotonicMillis += monotonic;
    wallMillis += wall;
  }

  @Test
  void countsTheTimeOfASuspendedMachine() {
    pass(1000, 61_000);
    assertEquals(61, clock.read(), 1e-3);
    pass(1000, 1000);
    assertEquals(62, clock.read(), 1e-3);
  }

  @Test
  void aWallClockThatIsSetBackHidesNoLaterSuspension() {
    pass(1000, -3_600_000);
    assertEquals(1, clock.read(), 1e-3);
    pass(0, 20_000);
    assertEquals(21, clock.read(), 1e-3);
  }

  @Test
  void aPauseBetweenTheReadingsIsNoJump() {
    long begunAt = monotonicMillis;
    pauseAfterWall = 2000;
    double read = clock.read();
    assertEquals((monotonicMillis - begunAt) / 1e3, read, 1e-3);
    pauseAfterWall = 0;
    assertEquals(read, clock.read(), 1e-3);
  }
}
