package conclave.client;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.File;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Set;
import java.util.TreeSet;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

class EarlyClassesTest {
  @Test
  void everyStaticInitialiserIsListed() throws Exception {
    Path root = Path.of(EarlyClasses.class.getResource("EarlyClasses.class").toURI()).getParent();
    Set<String> found = new TreeSet<>();
    try (Stream<Path> files = Files.walk(root)) {
      for (Path file : files.filter(Files::isRegularFile).toList()) {
        if (Files.readString(file, ISO_8859_1).contains("<clinit>")) {
          found.add(root.relativize(file).toString().replaceFirst("[$.].*", "").replace(File.separatorChar, '.'));
        }
      }
    }
    found.remove("EarlyClasses");
    assertEquals(found, new TreeSet<>(EarlyClasses.OURS));
  }
}
