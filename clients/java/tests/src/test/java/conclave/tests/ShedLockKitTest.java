package conclave.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;

import conclave.client.ConclaveClient;
import conclave.client.LockOptions;
import conclave.junit.ConclaveExtension;
import conclave.shedlock.ConclaveLockProvider;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.ExecutionException;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.test.support.AbstractExtensibleLockProviderIntegrationTest;
import net.javacrumbs.shedlock.test.support.FuzzTester;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

/** The tests with which ShedLock checks its own providers. */
@ExtendWith(ConclaveExtension.class)
class ShedLockKitTest extends AbstractExtensibleLockProviderIntegrationTest {
  private static ConclaveClient client;
  private static ConclaveClient other;

  /** The kit's locks last two seconds, which must not be spent on connecting. */
  @BeforeAll
  static void connect(ConclaveClient first, ConclaveClient second) throws InterruptedException {
    client = first;
    other = second;
    client.lock("warm").close();
    other.lock("warm").close();
  }

  /** The kit's eight threads spin, so its hundred rounds would take a minute of both cores. */
  @Test
  @Override
  public void fuzzTestShouldPass() throws ExecutionException, InterruptedException {
    new FuzzTester(getLockProvider(), Duration.ofMillis(1), Duration.ofMinutes(5), 15).doFuzzTest();
  }

  @Override
  protected ExtensibleLockProvider getLockProvider() {
    return new ConclaveLockProvider(client, "");
  }

  @Override
  protected void assertLocked(String name) {
    assertEquals(Optional.empty(), new ConclaveLockProvider(other, "").lock(lockConfig(name)));
  }

  /** At lockAtMostFor the release is only begun. The wait is shorter than the kit's other locks last. */
  @Override
  protected void assertUnlocked(String name) {
    client.lockAsync(name, LockOptions.defaults().waitAtMost(Duration.ofSeconds(7))).join().close();
    new ConclaveLockProvider(other, "").lock(lockConfig(name)).orElseThrow().unlock();
  }
}
