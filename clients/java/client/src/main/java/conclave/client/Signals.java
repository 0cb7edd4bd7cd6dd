package conclave.client;

import static conclave.client.runtime.Clock.now;
import static conclave.client.runtime.Threads.LOG;
import static java.lang.System.Logger.Level.DEBUG;

import java.lang.invoke.MethodHandle;
import java.lang.invoke.MethodHandleProxies;
import java.lang.invoke.MethodHandles;
import java.lang.invoke.MethodType;
import java.lang.reflect.Method;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;

/**
 * Handles SIGTERM and SIGINT until it is closed.
 *
 * <p>A shutdown hook hears no second signal, and runs while other hooks close the log and the database. So it serves only for
 * System.exit(), and in a runtime without sun.misc.Signal, which is why that is called by reflection.
 */
final class Signals implements AutoCloseable {
  /** Signals within this many seconds count as one. A signal to a process group comes twice if a wrapper passes it on. */
  private static final double ECHO_TIME = 1;

  private final AtomicReference<Double> firstAt = new AtomicReference<>();
  private final Map<Object, Object> earlierHandlers = new HashMap<>();
  private final Thread hook;
  private Method handle;

  Signals(Runnable onFirstSignal, Runnable onShutdown) {
    hook = new Thread(onShutdown, "conclave-shutdown");
    Runtime.getRuntime().addShutdownHook(hook);
    try {
      install("TERM", onFirstSignal);
      install("INT", onFirstSignal);
    } catch (ReflectiveOperationException unsupported) {
      LOG.log(DEBUG, "Conclave: cannot handle signals, so a shutdown hook stops the service", unsupported);
    }
  }

  private void install(String name, Runnable onFirstSignal) throws ReflectiveOperationException {
    Class<?> signalType = Class.forName("sun.misc.Signal");
    Class<?> handlerType = Class.forName("sun.misc.SignalHandler");
    Object signal = signalType.getConstructor(String.class).newInstance(name);
    int exitCode = 128 + (Integer) signalType.getMethod("getNumber").invoke(signal);
    Consumer<Object> onSignal = received -> {
      if (firstAt.compareAndSet(null, now())) {
        onFirstSignal.run();
      } else if (now() - firstAt.get() > ECHO_TIME) {
        Runtime.getRuntime().halt(exitCode);
      }
    };
    MethodHandle accept = MethodHandles.lookup().findVirtual(Consumer.class, "accept", MethodType.methodType(void.class, Object.class));
    handle = signalType.getMethod("handle", signalType, handlerType);
    earlierHandlers.put(signal, handle.invoke(null, signal, MethodHandleProxies.asInterfaceInstance(handlerType, accept.bindTo(onSignal))));
  }

  @Override
  public void close() {
    try {
      for (Map.Entry<Object, Object> earlier : earlierHandlers.entrySet()) {
        handle.invoke(null, earlier.getKey(), earlier.getValue());
      }
      Runtime.getRuntime().removeShutdownHook(hook);
    } catch (ReflectiveOperationException | IllegalStateException shuttingDown) {
      // The process is ending anyway.
    }
  }
}
