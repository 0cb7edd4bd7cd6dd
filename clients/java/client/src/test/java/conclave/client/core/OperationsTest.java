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
    operations.takeRequests(0, false);
    assertEquals(0, operations.drop(first));
    operations.onDetached();
    assertEquals(1, operations.takeRequests(0, false).size());
    assertEquals(1, operations.drop(second));
    operations.onDetached();
    assertEquals(List.of(), operations.takeRequests(0, false));
  }

  @Test
  void aDroppedPartIsNotSentSinglyAfterARefusal() {
    Operations operations = new Operations(new ArrayDeque<>());
    Operation first = operations.submitMergeable(Message.of("task", "first"), "");
    operations.submitMergeable(Message.of("task", "second"), "");
    operations.takeRequests(0, false);
    operations.drop(first);
    operations.onError(0, 1, "INVALID_REQUEST", "");
    assertEquals(List.of("second"), operations.takeRequests(0, false).stream().map(request -> request.body().text("task")).toList());
  }

  @Test
  void aLargeResultGoesAloneAndSmallOnesShareAnOperation() {
    Operations operations = mergingCompletions(new ArrayDeque<>());
    for (int size : new int[] {3, 8000, 3}) {
      operations.submit("done", Message.of("queue", "q", "task", "t", "result", new byte[size]));
    }
    List<Request> sent = operations.takeRequests(0, false);
    assertEquals(List.of("done", "done_many"), sent.stream().map(Request::kind).toList());
    Message part = Message.of("task", "t", "result", new byte[3]);
    assertEquals(Message.of("queue", "q", "tasks", List.of(part, part)).toString(), sent.get(1).body().toString());
  }

  @Test
  void eachMergedCompletionLearnsTheRevision() {
    ArrayDeque<Event> events = new ArrayDeque<>();
    Operations operations = mergingCompletions(events);
    operations.submit("done", new Message());
    operations.submit("done", new Message());
    operations.takeRequests(0, false);
    operations.onAnswer(1, Message.of("revision", 7, "results", List.of("TASK_DONE", "TASK_RUNS_AGAIN")));
    List<Message> answers = events.stream().map(event -> ((Event.Ended) event).answer()).toList();
    assertEquals(List.of("7 false", "7 true"), answers.stream().map(each -> each.number("revision") + " " + each.flag("again")).toList());
  }

  @Test
  void gatheredCompletionsGoSinglyIfTheLatestAttachForbidsMerging() {
    Operations operations = mergingCompletions(new ArrayDeque<>());
    operations.submit("done", new Message());
    operations.submit("done", new Message());
    operations.reconcile(new Message());
    assertEquals(List.of("done", "done"), operations.takeRequests(0, false).stream().map(Request::kind).toList());
  }

  private static Operations mergingCompletions(ArrayDeque<Event> events) {
    Operations operations = new Operations(events);
    operations.reconcile(Message.of("may_merge_done", true));
    return operations;
  }

  @Test
  void aTryWaitsForAnUnansweredCancelAndThenAsksTheServer() {
    Operations operations = new Operations(new ArrayDeque<>());
    Operation.ClaimName name = new Operation.ClaimName("lock", "");
    Operation abandoned = operations.claim("acquire", new Message(), name, 10);
    operations.takeRequests(0, false);
    operations.cancel(0, abandoned);
    assertEquals(Operation.Stage.BLOCKED, operations.claim("acquire", Message.of("try", true), name, 10).stage());
    operations.onAnswer(operations.takeRequests(0, false).get(0).sequence(), new Message());
    assertEquals(List.of("acquire"), operations.takeRequests(0, false).stream().map(Request::kind).toList());
  }
}
