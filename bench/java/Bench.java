import static java.nio.charset.StandardCharsets.UTF_8;

import conclave.client.ConclaveClient;
import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.Lock;
import io.etcd.jetcd.support.Observers;
import java.util.ArrayList;
import java.util.List;
import java.util.Scanner;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;

/**
 * The program of bench/java_client.py: Bench ENDPOINT locks|idle|empty, or Bench ENDPOINTS tasks [RABBITMQ]. It ends
 * with its input.
 */
final class Bench {
  interface Step {
    void take(String name) throws Exception;
  }

  public static void main(String[] arguments) throws Exception {
    if (arguments[1].equals("locks")) {
      compareLocks(arguments[0]);
    } else if (arguments[1].equals("tasks")) {
      compare(Tasks.ofConclave(arguments[0]), arguments.length > 2 ? Tasks.ofRabbitMq(arguments[2]) : null);
    } else {
      if (arguments[1].equals("idle")) {
        ConclaveClient.connect(arguments[0]).lock("idle");
      }
      System.out.println("ready");
      System.in.read();
    }
    System.exit(0);
  }

  private static void compareLocks(String endpoint) throws Exception {
    ConclaveClient conclave = ConclaveClient.connect(endpoint);
    Client jetcd = Client.builder().endpoints("http://" + endpoint).build();
    long lease = jetcd.getLeaseClient().grant(10).get().getID();
    jetcd.getLeaseClient().keepAlive(lease, Observers.observer(renewed -> {}));
    Lock locks = jetcd.getLockClient();
    Step ours = name -> conclave.lock(name).close();
    Step theirs = name -> locks.unlock(locks.lock(ByteSequence.from(name, UTF_8), lease).get().getKey()).get();
    compare(ours, theirs);
  }

  /** Answers each line "LIBRARY THREADS SECONDS" with the number of steps and the seconds that they took. */
  private static void compare(Step ours, Step theirs) throws Exception {
    for (Scanner input = new Scanner(System.in, UTF_8); input.hasNext(); ) {
      System.out.println(measure(input.next().equals("conclave") ? ours : theirs, input.nextInt(), Double.parseDouble(input.next())));
    }
  }

  private static String measure(Step step, int holders, double seconds) throws Exception {
    long begin = System.nanoTime();
    List<Callable<Long>> loops = new ArrayList<>();
    for (int holder = 0; holder < holders; holder++) {
      String name = "bench/" + holder;
      loops.add(() -> {
        long steps = 0;
        for (; System.nanoTime() - begin < seconds * 1e9; steps++) {
          step.take(name);
        }
        return steps;
      });
    }
    ExecutorService threads = Executors.newFixedThreadPool(holders);
    long steps = 0;
    for (Future<Long> counted : threads.invokeAll(loops)) {
      steps += counted.get();
    }
    threads.shutdown();
    Tasks.awaitAllHandled();
    return steps + " " + (System.nanoTime() - begin) / 1e9;
  }
}
