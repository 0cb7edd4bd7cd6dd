#!/usr/bin/env python3
"""Runs a copy of tools/setup.sh on a pretended machine: its PATH has only basic tools, and scripts that stand in for apt."""
import pathlib
import shutil
import subprocess
import tempfile
import unittest

BASIC_TOOLS = ["awk", "bash", "cat", "cmp", "dirname", "env", "grep", "mkdir", "mktemp", "rm", "sort", "tail", "tee", "touch", "wc"]
# apt knows every package that is not in $HOME/unknown, once it has its lists.
APT_CACHE = """
if [ "$1" = policy ]; then printf 'Installed: %s\\nCandidate: new\\n' "$(cat "$HOME/zones" || echo new)"; exit; fi
[ -e "$HOME/lists" ] || exit 0
for name in "${@:2}"; do grep -qxF -- "$name" "$HOME/unknown" || echo " $name | 1 | a mirror Packages"; done
"""
APT_GET = """
echo "$*" >> "$HOME/calls"
case $1 in
  update) [ -e "$HOME/offline" ] || touch "$HOME/lists" ;;
  install) for name; do if grep -qxF -- "$name" "$HOME/unknown"; then exit 100; fi; done ;;
  *) exit 100 ;;
esac
if [[ $* = "install -y "*tzdata ]]; then rm -f "$HOME/zones"; fi
"""
VERSIONS = {"cmake": "cmake version 4.4.4", "python3": "Python 3.15.1", "go": "go version go1.27.5 linux/amd64", "javac": "javac 25.0.3",
            "mvn": "Apache Maven 3.10.3 (4234abdc)", "node": "v26.15.1"}
HEAVY = {"chromium", "libgrpc++-dev", "lintian", "systemd"}


class Setup(unittest.TestCase):
    def setUp(self):
        self.home = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name in "bin", "tools":
            (self.home / name).mkdir()
        shutil.copy(pathlib.Path(__file__).with_name("setup.sh"), self.home / "tools")
        for name in BASIC_TOOLS:
            (self.home / "bin" / name).symlink_to(shutil.which(name))
        self.write("unknown", "")
        self.write("build/kubernetes-validate/not-fetched", "")
        self.program("apt-cache", APT_CACHE)
        self.program("apt-get", APT_GET)
        self.program("id", "echo 0")
        self.program("uname", "echo x86_64")
        self.write(".python-version", "3.15\n")
        (self.home / "tools/python_tool.sh").symlink_to(shutil.which("true"))
        for name, version in VERSIONS.items():
            self.program(name, f"echo '{version}'")
        self.program("g++", '[ "$1" = -dumpversion ] && echo 16')

    def write(self, name, text):
        (self.home / name).parent.mkdir(parents=True, exist_ok=True)
        (self.home / name).write_text(text)

    def program(self, name, script=""):
        self.write(f"bin/{name}", f"#!/usr/bin/env bash\n{script}\n")
        (self.home / "bin" / name).chmod(0o755)

    def have_all_for_the_server_but(self, header):
        for name in "ninja", "protoc", "ccache":
            self.program(name)
        self.program("g++", f"if [ $1 = -dumpversion ]; then echo 16; else [[ $(cat) != *'<{header}>'* ]]; fi")

    def run_setup(self, *arguments, code=0):
        """Returns what the script printed as errors, and keeps its calls of apt-get."""
        self.write("calls", "")
        done = subprocess.run([self.home / "tools/setup.sh", *arguments], env={"PATH": self.home / "bin", "HOME": self.home},
                              capture_output=True, text=True, timeout=60, check=False)
        self.assertEqual(done.returncode, code, done.stderr)
        self.calls = [line.split() for line in (self.home / "calls").read_text().splitlines()]
        return done.stderr

    def installed(self):
        return {word for call in self.calls if call[:2] == ["install", "-y"] for word in call[1:] if not word.startswith("-")}

    def installed_for(self, *arguments):
        self.run_setup(*arguments)
        return self.installed()

    def test_each_purpose_adds_to_the_one_before(self):
        before = set()
        for purpose, added in [("server", {"ninja-build", "libasio-dev", "ccache"}), ("test", {"libgtest-dev", "etcd-client"}),
                               ("all", HEAVY), ("lint", {"clang-tidy-22", "clang-format-19"}), ("developer", {"lld-19"})]:
            now = self.installed_for(purpose)
            self.assertLessEqual(before, now, purpose)
            self.assertLessEqual(added, now - before, purpose)
            before = now
        self.assertEqual(self.installed_for(), before)

    def test_old_zone_rules_are_upgraded_and_never_packaged(self):
        self.have_all_for_the_server_but("nothing")
        self.write("zones", "old")
        self.assertEqual(self.installed_for("server"), {"tzdata"})
        self.assertEqual((self.run_setup("server"), self.calls), ("", []))
        self.assertEqual((self.run_setup("package"), self.calls), ("", [["update", "-qq"]]))
        self.write("zones", "old")
        self.program("id", "echo 1000")
        self.assertIn("out of date", self.run_setup("server"))
        self.assertIn("out of date", self.run_setup("package", code=1))

    def test_other_servers_are_fetched_only_for_all_tests(self):
        others = ["etcd-server", "prometheus", "kubernetes-client", "haproxy", "nginx"]
        for purpose, wanted in ("server", []), ("test", []), ("all", others):
            self.run_setup(purpose)
            self.assertEqual([call[-1] for call in self.calls if call[0] == "download"], wanted)

    def test_rabbitmq_and_erlang_are_unpacked_and_never_installed(self):
        self.run_setup("developer")
        self.assertLessEqual({"rabbitmq-server", "erlang-base"}, {word for call in self.calls if call[0] == "download" for word in call})
        self.assertEqual([name for name in self.installed() if name.startswith(("rabbitmq", "erlang", "zookeeper"))], [])

    def test_a_cross_compiler_is_installed_only_for_another_architecture(self):
        self.have_all_for_the_server_but("nothing.h")
        self.assertEqual(self.installed_for("package"), set())
        self.assertEqual(self.installed_for("package", "amd64"), set())
        self.assertEqual(self.installed_for("package", "arm64"), {"g++-aarch64-linux-gnu", "qemu-user"})
        self.program("uname", "echo aarch64")
        self.assertEqual(self.installed_for("package", "arm64"), set())
        self.assertEqual(self.installed_for("package", "amd64"), {"g++-x86-64-linux-gnu", "qemu-user"})

    def test_old_or_missing_compilers_are_named_before_anything_is_installed(self):
        self.program("cmake", "echo cmake version 3.25.1")
        self.program("python3", "echo Python 3.9.2")
        (self.home / "bin/node").unlink()
        self.assertEqual(self.run_setup("all", code=1).splitlines()[1:],
                         ["  CMake 4.4 or later, not 3.25.1", "  Node.js 26 or later", "  Python 3.15 or later, not 3.9.2"])
        self.assertEqual(self.calls, [])

    def test_only_the_packages_of_the_libraries_need_a_jdk(self):
        (self.home / "bin/javac").unlink()
        self.assertIn("a JDK 25", self.run_setup("libraries", code=1))
        for arguments in ["package"], ["package", "arm64"], ["machine"], ["pods"]:
            self.assertFalse(HEAVY & self.installed_for(*arguments), arguments)

    def test_with_nothing_missing_apt_is_not_called(self):
        self.have_all_for_the_server_but("nothing.h")
        self.assertEqual(self.run_setup("server"), "")
        self.assertEqual(self.calls, [])

    def test_without_apt_it_lists_upstream_names_and_succeeds(self):
        self.have_all_for_the_server_but("zstd.h")
        (self.home / "bin/apt-get").unlink()
        self.assertEqual(self.run_setup("server").splitlines()[1:], ["  Zstandard"])

    def test_an_unknown_package_does_not_stop_the_others(self):
        self.write("unknown", "libasio-dev\n")
        self.assertIn("apt has no package libasio-dev", self.run_setup("server"))
        self.assertIn("libfmt-dev", self.installed())

    def test_an_unknown_package_does_not_ask_for_root_again(self):
        self.have_all_for_the_server_but("asio.hpp")
        self.write("unknown", "libasio-dev\n")
        self.run_setup("server")
        self.program("id", "echo 1000")
        self.assertIn("apt has no package libasio-dev", self.run_setup("server"))
        self.assertEqual(self.calls, [])

    def test_without_lists_of_packages_it_fails(self):
        self.write("offline", "")
        self.assertIn("apt has no list of packages", self.run_setup("server", code=1))

    def test_a_failed_installation_fails(self):
        self.program("apt-get", f'[ "$2" != -y ] || {{ echo "the disk is full"; exit 100; }}\n{APT_GET}')
        self.assertIn("the disk is full", self.run_setup("server", code=1))

    def test_a_user_needs_sudo(self):
        self.program("id", "echo 1000")
        self.assertIn("run this as root, or install sudo", self.run_setup("server", code=1))
        self.program("sudo", 'echo sudo >> "$HOME/calls"; "$@"')
        self.assertIn("ninja-build", self.installed_for("server"))
        self.assertEqual(self.calls.count(["sudo"]), 2)

    def test_wrong_arguments_install_nothing(self):
        for arguments in ["tests"], ["server", "arm64"], ["package", "mips"]:
            self.assertIn("usage:", self.run_setup(*arguments, code=2))
            self.assertEqual(self.calls, [])


if __name__ == "__main__":
    unittest.main()
