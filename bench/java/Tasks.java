import com.rabbitmq.client.Channel;
import com.rabbitmq.client.Connection;
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.client.MessageProperties;
import conclave.client.Bytes;
import conclave.client.ConclaveClient;
import conclave.client.NewTask;
import conclave.client.QueueOptions;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.Map;
import java.util.NavigableMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentSkipListMap;
import java.util.concurrent.Executor;
import java.util.concurrent.Executors;
import java.util.concurrent.Semaphore;

/**
 * The load of bench/go/tasks.go. Each producer waits for the acknowledgement of one task before it adds the next.
 *
 * <p>System properties vary it. Of those, handler-ms and own-executor are only for Conclave.
 */
final class Tasks {
  private static final String QUEUE = "bench";
  private static final int HANDLERS = 64;
  private static final int WAITING_MAX = Integer.getInteger("waiting-max", 4096);
  private static final int HANDLER_MS = Integer.getInteger("handler-ms", 0);
  /** RabbitMQ's manual recommends a prefetch of 100 to 300. */
  private static final int PREFETCH = 256;
  private static final byte[] VALUE = new byte[Integer.getInteger("value-bytes", 64)];
  private static final Semaphore ROOM = new Semaphore(WAITING_MAX);

  static void awaitAllHandled() {
    ROOM.acquireUninterruptibly(WAITING_MAX);
    ROOM.release(WAITING_MAX);
  }

  static Bench.Step ofConclave(String endpoints) {
    ConclaveClient client = ConclaveClient.connect(endpoints);
    QueueOptions options = QueueOptions.defaults().atOnce(HANDLERS);
    client.work(QUEUE, Boolean.getBoolean("own-executor") ? options.executor(Executors.newFixedThreadPool(HANDLERS)) : options, task -> {
      if (HANDLER_MS > 0) {
        Thread.sleep(HANDLER_MS);
      }
      ROOM.release();
    });
    return name -> {
      ROOM.acquire();
      client.enqueue(QUEUE, NewTask.of(Bytes.of(VALUE)));
    };
  }

  /** It has a connection each for publishing and consuming, and the queue's leader at their server. */
  static Bench.Step ofRabbitMq(String endpoint) throws Exception {
    ConnectionFactory factory = new ConnectionFactory();
    factory.setUri("amqp://" + endpoint);
    consume(factory.newConnection());
    Channel channel = factory.newConnection().createChannel();
    channel.confirmSelect();
    NavigableMap<Long, CompletableFuture<Void>> unconfirmed = new ConcurrentSkipListMap<>();
    channel.addConfirmListener((tag, isMultiple) -> {
      Map<Long, CompletableFuture<Void>> confirmed = unconfirmed.subMap(isMultiple ? 0 : tag, true, tag, true);
      confirmed.values().forEach(each -> each.complete(null));
      confirmed.clear();
    }, (tag, isMultiple) -> unconfirmed.values().forEach(each -> each.completeExceptionally(new IOException("RabbitMQ has refused"))));
    return name -> {
      ROOM.acquire();
      CompletableFuture<Void> confirmed = new CompletableFuture<>();
      synchronized (unconfirmed) {
        unconfirmed.put(channel.getNextPublishSeqNo(), confirmed);
        channel.basicPublish("", QUEUE, MessageProperties.MINIMAL_PERSISTENT_BASIC, VALUE);
      }
      confirmed.get();
    };
  }

  private static void consume(Connection connection) throws IOException {
    Channel channel = connection.createChannel();
    channel.queueDeclare(QUEUE, true, false, false, Map.of("x-queue-type", "quorum"));
    channel.basicQos(PREFETCH);
    Executor handlers = Executors.newFixedThreadPool(HANDLERS);
    channel.basicConsume(QUEUE, false, (consumer, delivery) -> handlers.execute(() -> {
      ROOM.release();
      try {
        channel.basicAck(delivery.getEnvelope().getDeliveryTag(), false);
      } catch (IOException error) {
        throw new UncheckedIOException(error);
      }
    }), consumer -> {});
  }
}
