package conclave.tests;

import static java.nio.charset.StandardCharsets.UTF_8;

import conclave.client.ConclaveClient;
import conclave.client.ConclaveException;
import conclave.client.Guard;
import conclave.client.Held;
import conclave.client.PoolOptions;
import conclave.client.QueueOptions;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.Socket;
import java.net.URI;
import java.time.Duration;

/** The Java worker of tests/fleet/languages_test.py, which describes it: FleetWorker ENDPOINTS RESOURCE ID. */
record FleetWorker(URI resource, String id) {
  private static final Duration STEP = Duration.ofMillis(50);

  public static void main(String[] arguments) throws IOException, InterruptedException {
    FleetWorker worker = new FleetWorker(URI.create("//" + arguments[1]), arguments[2]);
    ConclaveClient client = ConclaveClient.builder().endpoints(arguments[0]).ttl(Duration.ofSeconds(5)).build();
    client.serve("fleet-pool", PoolOptions.defaults(), item -> worker.visit("item/" + item.name(), item, Long.MAX_VALUE));
    client.work("fleet-queue", QueueOptions.defaults().atOnce(2), task -> {
      if (!worker.visit("task/" + task.name(), task, 4)) {
        task.check();
        throw new IllegalStateException("the resource has refused the token");
      }
      client.txn().delete(task.key()).put("fleet-results/" + task.name() + "/" + task.token(), worker.id()).guard(task).commit();
    });
    while (true) {
      try (Held held = client.lock("fleet-lock")) {
        worker.visit("lock", held, 4);
      } catch (ConclaveException error) {
        System.err.println(error);
      }
      Thread.sleep(STEP.toMillis());
    }
  }

  /** Returns whether all steps went through. */
  private boolean visit(String subject, Guard guard, long steps) throws IOException, InterruptedException {
    try (Socket socket = new Socket(resource.getHost(), resource.getPort())) {
      BufferedReader answers = new BufferedReader(new InputStreamReader(socket.getInputStream(), UTF_8));
      String visitor = " " + guard.token() + " " + id + " " + subject + "\n";
      boolean isWelcome = ask(socket, answers, "enter" + visitor);
      for (long step = 0; isWelcome && step < steps; step++) {
        isWelcome = guard.sleep(STEP) && ask(socket, answers, "write" + visitor);
      }
      ask(socket, answers, "leave" + visitor);
      return isWelcome;
    }
  }

  private static boolean ask(Socket socket, BufferedReader answers, String line) throws IOException {
    socket.getOutputStream().write(line.getBytes(UTF_8));
    return "ok".equals(answers.readLine());
  }
}
