package conclave.tests;

import static java.nio.charset.StandardCharsets.UTF_8;

import conclave.client.ConclaveClient;
import conclave.client.ConclaveService;
import conclave.client.Guard;
import conclave.client.Pools;
import conclave.client.QueueOptions;
import conclave.client.QueueSettings;
import conclave.client.Task;
import java.io.FileOutputStream;
import java.io.IOException;
import java.time.Duration;

/** The service of tests/libraries/frameworks/deploy_test.py. The short timeout only shortens the test's outage. */
final class Shop {
  private Shop() {}

  public static void main(String[] arguments) {
    int edited = Integer.parseInt(System.getenv("EDITED"));
    new ConclaveService(ConclaveClient.builder().timeout(Duration.ofSeconds(2)))
        .declareQueue("shop/receipts", QueueSettings.none().attempts(50).runningMax(edited))
        .declarePool("shop/carts", 6, Pools.Settings.none().rejoin(Duration.ofSeconds(1)).delay(Duration.ofMillis(edited)))
        .work("shop/receipts", QueueOptions.defaults().atOnce(4), Shop::send)
        .work("shop/emails", Shop::send)
        .serve("shop/carts", item -> keepWriting(item, "item " + item.name()))
        .cron("shop/report", System.getenv("CRON"), task -> write("report"))
        .lead("shop/sweeper", term -> keepWriting(term, "lead"))
        .run();
  }

  private static void send(Task task) throws IOException, InterruptedException {
    write("begin " + task.name() + " " + task.attempt());
    Thread.sleep(300);
    write("end " + task.name() + " " + task.attempt());
  }

  private static void keepWriting(Guard guard, String words) throws IOException, InterruptedException {
    while (guard.sleep(Duration.ofMillis(100))) {
      write(words + " " + guard.token());
    }
  }

  private static void write(String words) throws IOException {
    try (FileOutputStream database = new FileOutputStream(System.getenv("DATABASE"), true)) {
      database.write((System.getenv("COPY") + " " + words + "\n").getBytes(UTF_8));
    }
  }
}
