package conclave.client.transport;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import conclave.client.RejectedException;
import conclave.client.wire.Message;
import java.util.List;
import org.junit.jupiter.api.Test;

class RefusalsTest {
  @Test
  void aClosedNamespaceIsADenial() throws NoAnswer {
    Message error =
        Message.of("code", 7, "message", "NAMESPACE_CLOSED: it has moved", "details", List.of(Message.of("reason", "NAMESPACE_CLOSED")));
    RejectedException refusal = Refusals.read(Cluster.TXN_PATH, 200, Message.of("error", error.set("http_code", 403)));
    assertEquals("it has moved (NAMESPACE_CLOSED)", refusal.getMessage());
    assertTrue(Refusals.isDenial(refusal));
    assertFalse(Refusals.isServerTrouble(refusal));
  }

  @Test
  void theErrorsOfAProxySayNothingAboutTheOutcome() {
    for (int status : List.of(302, 404, 408, 429, 502, 504)) {
      assertThrows(NoAnswer.class, () -> Refusals.read(Cluster.TXN_PATH, status, Message.of("message", "from a proxy")));
    }
  }

  @Test
  void aServerWithoutANewerRouteIsTooOld() throws NoAnswer {
    for (String text : List.of("HTTP 404: not found", "no such route")) {
      assertEquals("NOT_YET", Refusals.read("/v1/session/break", 404, Message.of("message", text)).reason());
    }
    assertThrows(NoAnswer.class, () -> Refusals.read("/v1/session/break", 404, Message.of("message", "from a proxy")));
  }
}
