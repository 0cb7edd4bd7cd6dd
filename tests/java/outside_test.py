#!/usr/bin/python3
"""A project outside the checkout installs the jars of `make package`, and runs the programs of docs/clients/java.md."""
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import unittest
import zipfile

from harness import ROOT, suite
from harness.guides import check_mailer

PAGE = (ROOT / "docs/clients/java.md").read_text()
POM = """<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>example</groupId> <artifactId>outside</artifactId> <version>1</version>
  <properties><maven.compiler.release>17</maven.compiler.release></properties>
  <dependencies>{dependencies}
    <dependency><groupId>org.junit.jupiter</groupId> <artifactId>junit-jupiter</artifactId> <version>{junit}</version>
      <scope>test</scope></dependency>
  </dependencies>
  <build><plugins>{plugins}</plugins></build>
</project>
"""
SPRING_7 = """
    <dependency><groupId>conclave</groupId> <artifactId>conclave-spring-integration</artifactId> <version>{version}</version></dependency>
    <dependency><groupId>org.springframework.integration</groupId> <artifactId>spring-integration-core</artifactId>
      <version>7.0.0</version></dependency>
"""
# Each call compiles only if its result and its exceptions keep their types.
ORDERS = """
import conclave.client.ConclaveClient;
import conclave.spring.ConclaveLockRegistry;
import java.time.Duration;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeoutException;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.integration.leader.event.OnGrantedEvent;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;
import org.springframework.integration.support.locks.LockRegistry;

public class Orders {
  public static void main(String[] arguments) throws InterruptedException, TimeoutException {
    try (var client = ConclaveClient.connect(); var context = new AnnotationConfigApplicationContext()) {
      ConclaveLockRegistry locks = new ConclaveLockRegistry(client, "orders/");
      Duration wait = Duration.ofMinutes(1);
      locks.executeLocked(1, () -> System.out.println(locks.held(1).name()));
      locks.executeLocked(2, wait, () -> System.out.println(locks.held(2).name()));
      String third = locks.executeLocked(3, () -> locks.held(3).name());
      String fourth = locks.executeLocked(4, wait, () -> locks.held(4).name());
      System.out.println(third + "\\n" + fourth);

      CountDownLatch leads = new CountDownLatch(1);
      context.addApplicationListener(event -> {
        if (event instanceof OnGrantedEvent) leads.countDown();
      });
      context.registerBean(ConclaveLockRegistry.class, () -> locks);
      context.registerBean(LockRegistryLeaderInitiator.class, () -> new LockRegistryLeaderInitiator(context.getBean(LockRegistry.class)));
      context.refresh();
      leads.await();
    }
  }
}
"""


def blocks(language):
    return re.findall(rf"```{language}\n(.*?)```", PAGE, re.DOTALL)


def pom(dependencies):
    """The project uses the client's own versions of the tools, which are downloaded already."""
    own = (ROOT / "clients/java/pom.xml").read_text()
    plugins = re.findall(r"<artifactId>maven-(?:resources|compiler|surefire)-plugin</artifactId>\s*<version>.*?</version>", own)
    return POM.format(dependencies=dependencies, junit=re.search(r"<junit.version>(.*?)<", own)[1],
                      plugins="".join(f"<plugin>{plugin}</plugin>" for plugin in plugins))


class Outside(suite.Clustered, unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        """Follows the page in a new home. Its Maven repository shares the downloads of the real one, but none of our own jars."""
        super().setUpClass()
        home = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.packages, cls.repository = home / "dist", home / ".m2/repository"
        subprocess.run([sys.executable, "-B", ROOT / "tools/package/libraries.py", "--only", "java", cls.packages], check=True, timeout=900)
        subprocess.run(["bash", "-ec", blocks("console")[0].replace("$ ", "")], cwd=cls.packages, env={**os.environ, "HOME": str(home)},
                       check=True, timeout=60)
        for folder in pathlib.Path.home().glob(".m2/repository/*"):
            if folder.name != "conclave":
                (cls.repository / folder.name).symlink_to(folder)

    def run_in(self, project, *command):
        environment = {**os.environ, "CONCLAVE_BINARY": os.path.abspath(suite.OPTIONS.conclave),
                       "MAVEN_OPTS": f"-XX:TieredStopAtLevel=1 -Dmaven.repo.local={self.repository}",
                       "CONCLAVE_ENDPOINTS": self.cluster.endpoints}
        done = subprocess.run(command, cwd=project, env=environment, capture_output=True, text=True, timeout=900, check=False)
        self.assertEqual(done.returncode, 0, done.stdout[-5000:] + done.stderr)
        return done.stdout

    def test_the_first_program_and_the_test_of_the_page(self):
        project = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (project / "pom.xml").write_text(pom("".join(blocks("xml"))))
        shop, shop_test = [block for block in blocks("java") if "class Shop" in block]
        for path, source in {"src/main/java/Mailer.java": blocks("java")[0], "src/main/java/Counter.java": blocks("java")[1],
                             "src/main/java/Shop.java": shop, "src/test/java/ShopTest.java": shop_test}.items():
            (project / path).parent.mkdir(parents=True, exist_ok=True)
            (project / path).write_text(source)

        output = self.run_in(project, "mvn", "--batch-mode", "test", "dependency:copy-dependencies", "-DincludeScope=runtime")
        self.assertIn("Tests run: 1, Failures: 0", output)
        self.assertEqual([jar.name.rpartition("-")[0] for jar in (project / "target/dependency").iterdir()], ["conclave-client"])
        with zipfile.ZipFile(next((project / "target/dependency").iterdir())) as jar:
            self.assertEqual(jar.read("META-INF/LICENSE"), (ROOT / "LICENSE").read_bytes())
        # The first run takes the packages' single jars, and the second uses Maven's as a module.
        for run, flags in enumerate((["-cp", f"target/classes:{self.packages}/*"],
                                     ["-cp", "target/classes", "-p", "target/dependency", "--add-modules", "conclave.client"]), 1):
            self.assertRegex(self.run_in(project, "java", *flags, "Counter"), rf"^run {run} with token \d+\n$")
        self.assertIn(blocks("java")[0], (ROOT / "clients/java/README.md").read_text())
        check_mailer(["java", "-XX:TieredStopAtLevel=1", "-cp", project / "target/classes", "-p", project / "target/dependency",
                      "--add-modules", "conclave.client", "Mailer"], self.cluster.servers[0].endpoint)

    def test_the_registry_that_was_built_for_spring_integration_6_serves_version_7(self) -> None:
        project = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (project / "pom.xml").write_text(pom(SPRING_7.format(version=re.findall(r"<version>(.*?)<", PAGE)[0])))
        (project / "src/main/java").mkdir(parents=True)
        (project / "src/main/java/Orders.java").write_text(ORDERS)
        self.run_in(project, "mvn", "--batch-mode", "compile", "dependency:copy-dependencies", "-DincludeScope=runtime")
        output = self.run_in(project, "java", "-XX:TieredStopAtLevel=1", "-cp", "target/classes:target/dependency/*", "Orders")
        self.assertEqual(output.split(), ["orders/1", "orders/2", "orders/3", "orders/4"])


if __name__ == "__main__":
    suite.main()
