package conclave.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import conclave.client.transport.Endpoint;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

class ArgumentsTest {
  @Test
  void readsEndpoints() {
    assertEquals("example:2379", Endpoint.parse("example", false).toString());
    assertEquals("[::1]:7", Endpoint.parse("HTTPS://[::1]:7/", true).toString());
    for (String bad : List.of("::1", "a:0", "a:70000", "a:x", "ftp://a", "a/path", "a?b", "me:secret@a", "http://a")) {
      assertThrows(IllegalArgumentException.class, () -> Endpoint.parse(bad, true), bad);
    }
  }

  @Test
  void aBadVariableIsNamed() {
    Map.of("CONCLAVE_USER", "CONCLAVE_PASSWORD", "CONCLAVE_KEY", "CONCLAVE_CERT",
            "CONCLAVE_CLUSTER_ID", "hexadecimal", "CONCLAVE_CACERT", "nothing")
        .forEach((variable, hint) -> {
          ClientBuilder builder = ConclaveClient.builder().environment(Map.of(variable, "nothing"));
          assertTrue(assertThrows(IllegalArgumentException.class, builder::build).getMessage().contains(hint), variable);
        });
  }

  @Test
  void namesMustBeWellFormed() {
    assertEquals("é".repeat(256), Checks.name("é".repeat(256)));
    for (String bad : List.of("é".repeat(257), "a\0b", "\ud800")) {
      assertEquals("INVALID_NAME", assertThrows(RejectedException.class, () -> Checks.name(bad)).reason());
    }
    assertEquals("a", Checks.shorten("a😀", 4));
  }

  @Test
  void aScheduleHasTheNameThatTheOtherClientsDerive() {
    assertEquals("every-102dd533", PeriodicEnqueuer.defaultName(Duration.ofMinutes(1), Bytes.of("é")));
  }
}
