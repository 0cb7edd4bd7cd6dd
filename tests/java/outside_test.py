#!/usr/bin/python3
"""A project outside the checkout takes the jars from the local Maven repository, and runs the programs of docs/clients/java.md."""
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests/interop"))
import suite  # noqa: E402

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


def blocks(language):
    return re.findall(rf"```{language}\n(.*?)```", PAGE, re.DOTALL)


def pom():
    """The project uses the client's own versions of the tools, which are downloaded already."""
    own = (ROOT / "clients/java/pom.xml").read_text()
    plugins = re.findall(r"<artifactId>maven-(?:resources|compiler|surefire)-plugin</artifactId>\s*<version>.*?</version>", own)
    return POM.format(dependencies="".join(blocks("xml")), junit=re.search(r"<junit.version>(.*?)<", own)[1],
                      plugins="".join(f"<plugin>{plugin}</plugin>" for plugin in plugins))


class Outside(suite.Clustered, unittest.TestCase):
    def run_in(self, project, *command):
        environment = {**os.environ, "CONCLAVE_BINARY": os.path.abspath(suite.OPTIONS.conclave), "MAVEN_OPTS": "-XX:TieredStopAtLevel=1",
                       "CONCLAVE_ENDPOINTS": self.cluster.endpoints}
        done = subprocess.run(command, cwd=project, env=environment, capture_output=True, text=True, timeout=900, check=False)
        self.assertEqual(done.returncode, 0, done.stdout[-5000:] + done.stderr)
        return done.stdout

    def test_the_first_program_and_the_test_of_the_page(self):
        project = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (project / "pom.xml").write_text(pom())
        (junit_example,) = [block for block in blocks("java") if "class BackupTest" in block]
        for path, source in {"src/main/java/Counter.java": blocks("java")[0], "src/test/java/BackupTest.java": junit_example}.items():
            (project / path).parent.mkdir(parents=True)
            (project / path).write_text(source)

        output = self.run_in(project, "mvn", "--batch-mode", "test", "dependency:copy-dependencies", "-DincludeScope=runtime")
        self.assertIn("Tests run: 1, Failures: 0", output)
        self.assertEqual([jar.name.rpartition("-")[0] for jar in (project / "target/dependency").iterdir()], ["conclave-client"])
        # The second run uses the jar as a module.
        for run, flags in enumerate((["-cp", "target/classes:target/dependency/*"],
                                     ["-cp", "target/classes", "-p", "target/dependency", "--add-modules", "conclave.client"]), 1):
            self.assertRegex(self.run_in(project, "java", *flags, "Counter"), rf"^run {run} with token \d+\n$")


if __name__ == "__main__":
    suite.main(__doc__)
