"""Root directories that tests make, and running programs inside them."""
import os
import pathlib
import re
import shlex
import shutil

from packaged import run

SEARCH_PATH = "/usr/sbin:/usr/bin:/sbin:/bin"


def inside(root, *command, user=(0, 0), directory="/", environment=None, writable=None, with_kernel_files=True):
    """The command line that runs a command with `root` as its root directory, and with no environment but the given one.

    If `writable` lists directories, everything else is read-only. The mounts are private to the command and end with it.
    """
    mounts = [["--bind", root, root]]
    if with_kernel_files:
        (root / "proc").mkdir(exist_ok=True)
        (root / "dev").mkdir(exist_ok=True)
        (root / "dev/null").touch()
        mounts += [["-t", "proc", "-o", "subset=pid", "proc", root / "proc"], ["--bind", "/dev/null", root / "dev/null"]]
    if writable is not None:
        mounts += [["--bind", f"{root}{path}", f"{root}{path}"] for path in writable]
        mounts.append(["-o", "remount,bind,ro", root])
    script = "".join(f"mount {shlex.join(map(str, mount))} && " for mount in mounts) + 'exec "$@"'
    variables = [f"{name}={value}" for name, value in {"PATH": SEARCH_PATH, **(environment or {})}.items()]
    return ["unshare", "--mount", "sh", "-c", script, "sh", "env", "-i", *variables,
            "unshare", f"--root={root}", f"--wd={directory}", f"--setuid={user[0]}", f"--setgid={user[1]}", *map(str, command)]


def files_in(root):
    return {f"/{path.relative_to(root)}" for path in root.rglob("*")}


def essential_packages_and(extra):
    """Debian's essential packages, the extra ones, and all that they depend on, as far as this machine has them."""
    dependencies, wanted = {}, list(extra)
    listing = run("dpkg-query", "--show", "--showformat=${db:Status-Status}\t${Package}\t${Essential}\t${Pre-Depends},${Depends}\n")
    for status, name, essential, depends in (line.split("\t") for line in listing.splitlines()):
        if status == "installed":
            dependencies[name] = re.findall(r"(?:^|[,|]) *([a-z0-9][a-z0-9.+-]*)", depends)
            wanted += [name] if essential == "yes" else []
    found = set()
    while wanted:
        name = wanted.pop()
        if name in dependencies and name not in found:
            found.add(name)
            wanted += dependencies[name]
    return sorted(found)


def make_debian(root, *extra):
    """Makes a minimal Debian from the files of this machine's packages, which is quick and needs no network.

    Its dpkg knows of no package at all, so a package that declares any dependency cannot be installed there.
    """
    for name in ("bin", "sbin", "lib", "lib64"):
        (root / "usr" / name).mkdir(parents=True)
        (root / name).symlink_to(f"usr/{name}")
    for line in run("dpkg-query", "--listfiles", *essential_packages_and(extra)).splitlines():
        if not line.startswith("/") or re.match(r"/usr/share/(doc|info|locale|man)/", line):
            continue
        source, target = pathlib.Path(line), root / line[1:]
        if os.path.lexists(target) or not os.path.lexists(source):
            continue
        target.parent.mkdir(parents=True, exist_ok=True)
        if source.is_dir() and not source.is_symlink():
            target.mkdir()
        else:
            shutil.copy(source, target, follow_symlinks=False)
    # The maintainer scripts of these packages would have written the following files.
    shutil.copy(root / "usr/share/base-passwd/passwd.master", root / "etc/passwd")
    shutil.copy(root / "usr/share/base-passwd/group.master", root / "etc/group")
    (root / "var/lib/dpkg/status").touch()
