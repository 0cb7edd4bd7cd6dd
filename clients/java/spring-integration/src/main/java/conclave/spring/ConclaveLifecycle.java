package conclave.spring;

import conclave.client.ConclaveService;
import java.util.Objects;
import org.springframework.context.SmartLifecycle;

/**
 * Starts a service once all beans are ready, and drains it before any is destroyed. It needs only spring-context.
 *
 * <pre>{@code
 * ConclaveLifecycle jobs(Mailer mailer) { return new ConclaveLifecycle(new ConclaveService().work("emails", mailer::send)); }
 * }</pre>
 */
public final class ConclaveLifecycle implements SmartLifecycle {
  private final ConclaveService service;
  private volatile boolean isStarted;

  /** The service must not be running. */
  public ConclaveLifecycle(ConclaveService service) {
    this.service = Objects.requireNonNull(service);
  }

  /** Returns the service, as for a health check. */
  public ConclaveService service() {
    return service;
  }

  @Override
  public synchronized void start() {
    if (!isStarted) {
      service.start();
      isStarted = true;
    }
  }

  @Override
  public void stop() {
    service.stop();
    isStarted = false;
  }

  /** Several services thus drain side by side, and their graces do not add up. */
  @Override
  public void stop(Runnable onStopped) {
    new Thread(() -> {
      try {
        stop();
      } finally {
        onStopped.run();
      }
    }, "conclave-stop").start();
  }

  /** This stays true after a failure, because Spring must still wait for the work that is draining. */
  @Override
  public boolean isRunning() {
    return isStarted;
  }
}
