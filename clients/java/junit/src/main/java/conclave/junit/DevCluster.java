package conclave.junit;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.SECONDS;

import conclave.client.ConclaveClient;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;

/** A running {@code conclave dev}. */
final class DevCluster {
  private static final long LIMIT_SECONDS = 120;
  private static final String READY = "ready at ";

  private final Process process;
  private final String endpoints;
  private final Queue<ConclaveClient> clients = new ConcurrentLinkedQueue<>();

  DevCluster(int servers) {
    // The cluster ends with this shell, and the shell with its input, which the system closes however the JVM ends.
    String shell = "echo \"" + READY + "$CONCLAVE_ENDPOINTS\"; read -r line; exit 0";
    process = start(null, "dev", "--nodes", Integer.toString(servers), "--free-ports", "--", "sh", "-c", shell);
    CompletableFuture<String> ready = new CompletableFuture<>();
    CompletableFuture<String> output = read(process, ready);
    output.thenRun(() -> ready.complete(""));
    endpoints = ready.completeOnTimeout("", LIMIT_SECONDS, SECONDS).join();
    if (endpoints.isEmpty()) {
      process.destroy();
      throw new IllegalStateException("`conclave dev` has not started: " + output.completeOnTimeout("it hangs", 10, SECONDS).join());
    }
  }

  String endpoints() {
    return endpoints;
  }

  /** A client that is closed after its servers would wait for them. */
  void closeFirst(ConclaveClient client) {
    clients.add(client);
  }

  String run(String... arguments) {
    Process command = start(endpoints, arguments);
    CompletableFuture<String> output = read(command, new CompletableFuture<>());
    int code = awaitEnd(command);
    String text = output.completeOnTimeout("", LIMIT_SECONDS, SECONDS).join();
    if (code != 0) {
      throw new IllegalStateException("`conclave " + String.join(" ", arguments) + "` has ended with " + code + ": " + text);
    }
    return text;
  }

  void close() {
    clients.forEach(ConclaveClient::close);
    awaitEnd(process);
  }

  private static Process start(String endpoints, String... arguments) {
    String binary = System.getenv().getOrDefault("CONCLAVE_BINARY", "");
    List<String> command = new ArrayList<>(List.of(binary.isEmpty() ? "conclave" : binary));
    command.addAll(List.of(arguments));
    ProcessBuilder builder = new ProcessBuilder(command).redirectErrorStream(true);
    // The developer's own settings may point at a real cluster.
    builder.environment().keySet().removeIf(name -> name.startsWith("CONCLAVE_"));
    if (endpoints != null) {
      builder.environment().put("CONCLAVE_ENDPOINTS", endpoints);
    }
    try {
      return builder.start();
    } catch (IOException error) {
      throw new UncheckedIOException("cannot run " + command.get(0) + "; put conclave on the PATH, or name it in CONCLAVE_BINARY", error);
    }
  }

  /** Returns the whole output. */
  private static CompletableFuture<String> read(Process source, CompletableFuture<String> ready) {
    CompletableFuture<String> output = new CompletableFuture<>();
    Thread reader = new Thread(() -> {
      StringBuilder text = new StringBuilder();
      try (BufferedReader lines = source.inputReader(UTF_8)) {
        lines.lines().forEach(line -> {
          text.append(line).append('\n');
          if (line.startsWith(READY)) {
            ready.complete(line.substring(READY.length()));
          }
        });
      } catch (IOException | UncheckedIOException error) {
        text.append(error);
      }
      output.complete(text.toString());
    }, "conclave-output");
    reader.setDaemon(true);
    reader.start();
    return output;
  }

  private static int awaitEnd(Process child) {
    try {
      child.getOutputStream().close();
      if (child.waitFor(LIMIT_SECONDS, SECONDS)) {
        return child.exitValue();
      }
    } catch (InterruptedException interrupt) {
      Thread.currentThread().interrupt();
    } catch (IOException error) {
      throw new UncheckedIOException(error);
    }
    child.destroy();
    return -1;
  }
}
