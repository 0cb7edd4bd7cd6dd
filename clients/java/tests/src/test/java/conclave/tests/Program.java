package conclave.tests;

import static java.nio.charset.StandardCharsets.UTF_8;

import conclave.client.ConclaveClient;
import java.io.IOException;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;

/** A class of these tests in a JVM of its own. It must end with its input, so that it never outlives the test. */
final class Program implements AutoCloseable {
  private final Process process;

  /** What it tells goes to the queue, after its name. */
  Program(Class<?> main, String name, String endpoints, BlockingQueue<String> lines, String... options) throws IOException {
    List<String> command = new ArrayList<>(List.of(Path.of(System.getProperty("java.home"), "bin", "java").toString()));
    command.addAll(List.of(options));
    command.addAll(List.of(
        "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx64m", "-cp", System.getProperty("java.class.path"), main.getName(), endpoints));
    // The streams stay apart, because the JVM reports an uncaught error in pieces, and a line that is told could land between them.
    process = new ProcessBuilder(command).start();
    Thread.ofPlatform().daemon().start(() -> process.errorReader(UTF_8).lines().forEach(line -> System.out.println(name + " " + line)));
    Thread.ofPlatform().daemon().start(() -> process.inputReader(UTF_8).lines().forEach(line -> {
      System.out.println(name + " " + line);
      if (line.startsWith("> ")) {
        lines.add(name + line.substring(1));
      }
    }));
  }

  /** Runs a Spring application with a client as a bean. */
  static void runSpring(Class<?> configuration, String endpoints) throws IOException {
    AnnotationConfigApplicationContext context = new AnnotationConfigApplicationContext();
    context.registerBean(ConclaveClient.class, () -> ConclaveClient.builder().environment(Map.of()).endpoints(endpoints).build());
    context.register(configuration);
    context.refresh();
    tell("started");
    System.in.readAllBytes();
    System.exit(0);
  }

  static void endWithInput() {
    new Thread(() -> {
      try {
        System.in.read();
      } catch (IOException closed) {
        // That is the end of the input too.
      }
      Runtime.getRuntime().halt(0);
    }).start();
  }

  static void tell(String line) {
    System.out.println("> " + line);
  }

  @Override
  public void close() {
    process.toHandle().destroyForcibly();
    process.onExit().join();
  }
}
