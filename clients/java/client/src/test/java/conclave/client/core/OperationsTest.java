package conclave.client.core;

import static org.junit.jupiter.api.Assertions.assertEquals;

import conclave.client.wire.Message;
import java.util.ArrayDeque;
import java.util.List;
import org.junit.jupiter.api.Test;

class OperationsTest {
  @Test
  void aMergedEnqueueIsRepeatedUntilItsLastCallerHasGone() {
    Operations operations = new Operations(new ArrayDeque<>());
    Operation first = operations.submitMergeable(new Message(), "");
    Operation second = operations.submitMergeable(new Message(), "");
    operations.takeRequests(0);
    assertEquals(0, operations.drop(first));
    operations.onDetached();
    assertEquals(1, operations.takeRequests(0).size());
    assertEquals(1, operations.drop(second));
    operations.onDetached();
    assertEquals(List.of(), operations.takeRequests(0));
  }

  @Test
  void aDroppedPartIsNotSentSinglyAfterARefusal() {
    Operations operations = new Operations(new ArrayDeque<>());
    Operation first = operations.submitMergeable(Message.of("task", "first"), "");
    operations.submitMergeable(Message.of("task", "second"), "");
    operations.takeRequests(0);
    operations.drop(first);
    operations.onError(0, 1, "INVALID_REQUEST", "");
    assertEquals(List.of("second"), operations.takeRequests(0).stream().map(request -> request.body().text("task")).toList());
  }

  @Test
  void aTryWaitsForAnUnansweredCancelAndThenAsksTheServer() {
    Operations operations = new Operations(new ArrayDeque<>());
    Operation.ClaimName name = new Operation.ClaimName("lock", "");
    Operation abandoned = operations.claim("acquire", new Message(), name, 10);
    operations.takeRequests(0);
    operations.cancel(0, abandoned);
    assertEquals(Operation.Stage.BLOCKED, operations.claim("acquire", Message.of("try", true), name, 10).stage());
    operations.onAnswer(operations.takeRequests(0).get(0).sequence(), new Message());
    assertEquals(List.of("acquire"), operations.takeRequests(0).stream().map(Request::kind).toList());
  }
}
