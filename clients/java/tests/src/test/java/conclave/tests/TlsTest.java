package conclave.tests;

import static conclave.tests.Support.LONG;
import static conclave.tests.Support.assertFails;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import conclave.client.ClientBuilder;
import conclave.client.ConclaveClient;
import conclave.client.Held;
import conclave.client.NotAppliedException;
import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class TlsTest {
  private static final String BINARY = System.getenv().getOrDefault("CONCLAVE_BINARY", "conclave");

  @TempDir Path directory;

  @Test
  void certificatesAreCheckedInBothDirections() throws Exception {
    cert("init");
    cert("issue", "n1", "--host", "127.0.0.1");
    cert("issue", "tester", "--client");
    Process server =
        new ProcessBuilder("setpriv", "--pdeathsig", "KILL", BINARY, "start", "--data", "data", "--client-listen", "127.0.0.1:0",
            "--peer-listen", "127.0.0.1:0", "--client-cert", "server-n1.pem", "--client-key", "server-n1.key", "--client-ca", "ca.pem")
        .directory(directory.toFile()).redirectError(directory.resolve("log").toFile()).start();
    try {
      String ready = server.inputReader(UTF_8).readLine();
      String port = ready.replaceFirst(".*?127\\.0\\.0\\.1:(\\d+).*", "$1");
      Map<String, String> variables = Map.of("CONCLAVE_ENDPOINTS", "127.0.0.1:" + port, "CONCLAVE_CACERT", file("ca.pem"),
          "CONCLAVE_CERT", file("client-tester.pem"), "CONCLAVE_KEY", file("client-tester.key"));
      try (ConclaveClient client = ConclaveClient.builder().environment(variables).timeout(LONG).build();
          Held held = client.lock("secure")) {
        assertTrue(client.put("key", "value", held) > held.token());
      }
      ClientBuilder bare = ConclaveClient.builder().environment(Map.of());
      assertRefused(bare.endpoints("https://127.0.0.1:" + port), "its certificate is not trusted");
      assertRefused(bare.caCertificate(directory.resolve("ca.pem")), "TLS");
      assertRefused(ConclaveClient.builder().environment(variables).endpoints("localhost:" + port), "its certificate is not trusted");
    } finally {
      server.destroyForcibly().waitFor();
    }
  }

  /** On a slow machine an attempt may only say that it got no answer in time. */
  private static void assertRefused(ClientBuilder builder, String cause) {
    try (ConclaveClient client = builder.timeout(Duration.ofMillis(500)).build()) {
      String message;
      do {
        message = assertFails(NotAppliedException.class, "NO_SERVER", () -> client.get("key")).getMessage();
      } while (message.contains("no answer in time"));
      assertTrue(message.contains(cause), message);
    }
  }

  private String file(String name) {
    return directory.resolve(name).toString();
  }

  private void cert(String... arguments) throws IOException, InterruptedException {
    List<String> command = new ArrayList<>(List.of(BINARY, "cert"));
    command.addAll(List.of(arguments));
    command.addAll(List.of("--dir", directory.toString()));
    assertEquals(0, new ProcessBuilder(command).start().waitFor());
  }
}
