package conclave.tests;

import static conclave.tests.Support.LONG;
import static conclave.tests.Support.assertFails;
import static conclave.tests.Support.next;
import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import conclave.client.ClientBuilder;
import conclave.client.ConclaveClient;
import conclave.client.Held;
import conclave.client.NotAppliedException;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.regex.Pattern;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManager;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class TlsTest {
  private static final String BINARY = System.getenv().getOrDefault("CONCLAVE_BINARY", "conclave");

  @TempDir Path directory;

  @Test
  void certificatesAreCheckedInBothDirections() throws Exception {
    cert("init");
    cert("issue", "n1", "--host", "127.0.0.1", "--host", "shop_conclave", "--host", "conclave.test");
    cert("issue", "tester", "--client");
    Process server =
        new ProcessBuilder("setpriv", "--pdeathsig", "KILL", BINARY, "start", "--data", "data", "--client-listen", "127.0.0.1:0",
            "--peer-listen", "127.0.0.1:0", "--log-segment-mib", "9",
            "--client-cert", "server-n1.pem", "--client-key", "server-n1.key", "--client-ca", "ca.pem")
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

      Path hosts = Files.writeString(directory.resolve("hosts"), "127.0.0.1 " + String.join(" ", ByName.HOSTS) + "\n");
      BlockingQueue<String> lines = new LinkedBlockingQueue<>();
      Program program = new Program(ByName.class, "", port, lines, "-Djdk.net.hosts.file=" + hosts, "-Dcertificates=" + directory);
      try (program) {
        assertEquals(List.of(" trusted", " trusted", " not trusted", " not trusted"),
            List.of(next(lines), next(lines), next(lines), next(lines)));
      }
    } finally {
      server.destroyForcibly().waitFor();
    }
  }

  /** Tells for each name whether the server's certificate passes. Only a JVM of its own can be given such names. */
  static final class ByName {
    static final List<String> HOSTS = List.of("shop_conclave", "conclave.test", "other_conclave", "other.test");

    private ByName() {}

    public static void main(String[] arguments) {
      Program.endWithInput();
      Path files = Path.of(System.getProperty("certificates"));
      for (String host : HOSTS) {
        try (ConclaveClient client = ConclaveClient.builder().environment(Map.of()).endpoints(host + ":" + arguments[0])
            .caCertificate(files.resolve("ca.pem")).certificate(files.resolve("client-tester.pem"), files.resolve("client-tester.key"))
            .timeout(Duration.ofMillis(500)).build()) {
          Program.tell(verdict(client));
        }
      }
    }

    private static String verdict(ConclaveClient client) {
      while (true) {
        try {
          client.get("key");
          return "trusted";
        } catch (NotAppliedException error) {
          if (!error.getMessage().contains("in time")) {
            return error.getMessage().contains("its certificate is not trusted") ? "not trusted" : error.getMessage();
          }
        }
      }
    }
  }

  @Test
  void anOwnContextIsUsedAndTheServerIsToldItsName() throws Exception {
    SSLContext context = SSLContext.getInstance("TLSv1.2");
    context.init(null, new TrustManager[0], null);
    try (ServerSocket server = new ServerSocket(0, 50, InetAddress.getLoopbackAddress());
        ConclaveClient client =
            ConclaveClient.builder().environment(Map.of()).endpoints("localhost:" + server.getLocalPort()).sslContext(context).build()) {
      client.observe("election");
      String hello = "";
      // On a slow machine, the client may give a connection up before it has said anything.
      while (hello.isEmpty()) {
        try (Socket socket = server.accept()) {
          byte[] header = socket.getInputStream().readNBytes(5);
          hello = header.length < 5 ? "" : new String(socket.getInputStream().readNBytes(ByteBuffer.wrap(header).getShort(3)), ISO_8859_1);
        }
      }
      assertTrue(hello.contains("localhost"));
      // The list of versions has TLS 1.3 first, unless the context leaves it out.
      assertFalse(Pattern.compile("\\x00\\x2b\\x00..\\x03\\x04", Pattern.DOTALL).matcher(hello).find());
    }
  }

  /** On a slow machine an attempt may only say that it got no answer in time. */
  private static void assertRefused(ClientBuilder builder, String cause) {
    try (ConclaveClient client = builder.timeout(Duration.ofMillis(500)).build()) {
      String message;
      do {
        message = assertFails(NotAppliedException.class, "NO_SERVER", () -> client.get("key")).getMessage();
      } while (message.contains("in time"));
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
