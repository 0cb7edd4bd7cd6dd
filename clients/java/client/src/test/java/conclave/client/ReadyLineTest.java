package conclave.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import conclave.client.ReadyLine.Place;
import conclave.client.runtime.Clock;
import conclave.client.runtime.Monitor;
import conclave.client.runtime.Threads;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executor;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(60)
class ReadyLineTest {
  private final Monitor monitor = new Monitor();
  private final Threads threads = new Threads();
  /** A test that gives this to the line runs each summoned thread by hand. */
  private final BlockingQueue<Runnable> summoned = new LinkedBlockingQueue<>();
  private final BlockingQueue<Integer> late = new LinkedBlockingQueue<>();
  private final List<Place<Integer>> places = IntStream.range(0, 100).mapToObj(Place::new).toList();
  private final List<Integer> launched = new ArrayList<>();
  private final List<Throwable> errors = new ArrayList<>();
  private Consumer<Throwable> onError = errors::add;
  private ReadyLine<Integer> line;

  @AfterEach
  void close() {
    threads.close();
  }

  private void makeLine(Executor launchers, int slots, Consumer<Integer> launch) {
    line = new ReadyLine<>(monitor, threads, launchers, slots, new ReadyLine.Actions<>(launch, late::add, error -> onError.accept(error)));
  }

  private void add(int from, int to, double beginBy) {
    monitor.run(() -> places.subList(from, to).forEach(place -> line.add(place, beginBy)));
  }

  private void release(int unit) {
    monitor.run(() -> line.release(places.get(unit)));
  }

  private void runSummoned() {
    for (Runnable thread; (thread = summoned.poll()) != null; ) {
      thread.run();
    }
  }

  @Test
  void oneThreadTakesShortUnitsInTheirOrderAndPassesOnNoInterrupt() throws InterruptedException {
    makeLine(summoned::add, 8, unit -> {
      launched.add(Thread.currentThread().isInterrupted() ? -1 : unit);
      Thread.currentThread().interrupt();
      release(unit);
    });
    add(0, 100, Clock.NEVER);
    summoned.take().run();
    assertEquals(IntStream.range(0, 100).boxed().toList(), launched);
    assertEquals(1, summoned.size());
  }

  @Test
  void noUnitWaitsBehindOneThatBlocks() throws InterruptedException {
    CountDownLatch begun = new CountDownLatch(100);
    CompletableFuture<Void> mayEnd = new CompletableFuture<>();
    makeLine(threads, 100, _ -> {
      begun.countDown();
      mayEnd.join();
    });
    add(0, 100, Clock.NEVER);
    begun.await();
    mayEnd.complete(null);
    assertTrue(late.isEmpty());
  }

  @Test
  void aSlotOutlastsItsLaunchAndIsFreedOnlyOnce() {
    makeLine(summoned::add, 2, launched::add);
    add(0, 5, Clock.NEVER);
    runSummoned();
    assertEquals(List.of(0, 1), launched);
    release(0);
    release(0);
    release(4);
    runSummoned();
    assertEquals(List.of(0, 1, 2), launched);
  }

  @Test
  void onlyAUnitWithoutAFreeSlotIsLate() throws InterruptedException {
    makeLine(summoned::add, 1, unit -> {
      launched.add(unit);
      release(unit);
    });
    monitor.run(() -> {
      add(0, 2, Clock.now());
      add(2, 3, Clock.NEVER);
      add(3, 4, Clock.now() + 0.05);
    });
    assertEquals(List.of(1, 3), List.of(late.take(), late.take()));
    add(4, 5, Clock.now());
    assertEquals(4, late.take());
    add(5, 6, Clock.NEVER);
    runSummoned();
    assertEquals(List.of(0, 2, 5), launched);
  }

  @Test
  void aThreadThatCannotStartIsAskedForAgain() throws InterruptedException {
    AtomicInteger tries = new AtomicInteger();
    makeLine(work -> {
      if (tries.incrementAndGet() < 3) {
        throw new OutOfMemoryError("unable to create native thread");
      }
      summoned.add(work);
    }, 1, launched::add);
    add(0, 1, Clock.NEVER);
    summoned.take().run();
    assertEquals(List.of(0), launched);
  }

  @Test
  void anErrorThatEscapesFromALaunchIsPassedOnAndHoldsUpNoOtherUnit() {
    Error error = new OutOfMemoryError("as told");
    makeLine(summoned::add, 1, unit -> {
      launched.add(unit);
      release(unit);
      throw error;
    });
    add(0, 2, Clock.NEVER);
    runSummoned();
    assertEquals(List.of(error, error), errors);

    onError = _ -> {
      throw error;
    };
    add(2, 4, Clock.NEVER);
    assertThrows(OutOfMemoryError.class, this::runSummoned);
    assertThrows(OutOfMemoryError.class, this::runSummoned);
    assertEquals(List.of(0, 1, 2, 3), launched);
  }
}
