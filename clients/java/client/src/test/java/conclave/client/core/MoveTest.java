package conclave.client.core;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import conclave.client.wire.Limits;
import conclave.client.wire.Message;
import java.util.List;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

class MoveTest {
  private final SessionCore core = new SessionCore(60, () -> 1);

  @BeforeEach
  void open() {
    core.attach(0);
    core.takeRequests(0);
    core.onOpened(0);
  }

  @Test
  void hintsCountOnlyOnceInAWhile() {
    Message busy = Message.of("busy", new Message());
    core.onEvent(0, busy);
    core.onEvent(Limits.MOVE_INTERVAL_MIN - 1, busy);
    assertInstanceOf(Event.Busy.class, core.takeEvent());
    assertNull(core.takeEvent());
    core.onEvent(Limits.MOVE_INTERVAL_MIN, busy);
    assertInstanceOf(Event.Busy.class, core.takeEvent());
  }

  @Test
  void aMoveWaitsForTheAnswersAndHoldsBackOnlyNewOperations() {
    update();
    sentAt(19.9);
    core.prepareToMove(19.9);
    update();
    assertEquals(List.of("keep_alive"), sentAt(20));
    assertFalse(core.isReadyToMove());
    core.operations().onAnswer(1, new Message());
    assertTrue(core.isReadyToMove());
    core.attach(20);
    assertEquals(List.of("attach"), sentAt(20));
    core.onEvent(20, Message.of("attached", new Message()));
    assertEquals(List.of("update", "keep_alive"), sentAt(20));
  }

  @Test
  void aSessionThatIsNotQuietInTimeGoesOnWhereItIs() {
    update();
    sentAt(0);
    core.prepareToMove(0);
    update();
    assertEquals(Limits.MOVE_PAUSE_MAX, core.nextDeadline());
    assertEquals(List.of("update"), sentAt(Limits.MOVE_PAUSE_MAX));
    core.operations().onAnswer(1, new Message());
    core.operations().onAnswer(2, new Message());
    assertFalse(core.isReadyToMove());
  }

  @Test
  void aSessionInJeopardyStays() {
    core.tick(60);
    core.prepareToMove(60);
    assertFalse(core.isReadyToMove());
  }

  @Test
  void aWaitForANameCausesNoPause() {
    core.operations().claim("join", Message.of("if_free", true), new Operation.ClaimName("group", "me"), Double.POSITIVE_INFINITY);
    sentAt(0);
    core.prepareToMove(0);
    update();
    assertEquals(List.of("update"), sentAt(0));
  }

  private void update() {
    core.operations().submit("update", new Message());
  }

  private List<String> sentAt(double now) {
    core.tick(now);
    return core.takeRequests(now).stream().map(Request::kind).toList();
  }
}
