"""Small file systems for servers, in a mount namespace that only this process and its children see."""
import contextlib
import ctypes
import os
import subprocess
import sys

from harness import SKIPPED
from harness.wait import wait_until

CLONE_NEWNS = 0x00020000


def enter_mount_namespace():
    if os.geteuid() != 0 or ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS) != 0:
        print("SKIPPED: disks of its own need root")
        sys.exit(SKIPPED)
    subprocess.run(["mount", "--make-rprivate", "/"], check=True, timeout=30)


def mount_disks(test, cluster, size):
    for server in cluster.servers:
        server.data.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size},mode=700", "tmpfs", str(server.data)], check=True, timeout=30)
        # Cleanups run backwards: the servers are gone by then.
        test.addCleanup(subprocess.run, ["umount", "--lazy", str(server.data)], timeout=30, check=False)
    test.addCleanup(cluster.close)


def used_bytes(server):
    """Unlike a sum of the files, this includes those that are deleted but still open."""
    disk = os.statvfs(server.data)
    return (disk.f_blocks - disk.f_bfree) * disk.f_frsize


def resize(server, size):
    subprocess.run(["mount", "-o", f"remount,size={size}", str(server.data)], check=True, timeout=30)


def leave_free(server, size):
    """A file system cannot shrink below what it holds, and the server may write between the measurement and the resize."""
    def is_resized():
        with contextlib.suppress(subprocess.CalledProcessError):
            resize(server, used_bytes(server) + size)
            return True
        return False
    wait_until("the disk is resized", is_resized, limit=2)
