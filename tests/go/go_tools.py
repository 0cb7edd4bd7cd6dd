"""Runs Go for the tests of the Go client. They end with 77 where there is no current Go, or the module proxy cannot be reached."""
import os
import pathlib
import subprocess
import sys

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[1]
CLIENT = ROOT / "clients/go"
sys.path += [str(ROOT / "tools"), str(ROOT / "tests/client"), str(ROOT / "tests/interop")]
import current_go  # noqa: E402

# client-go brings all of Kubernetes' types, whose speed does not matter here.
QUICKLY = "-gcflags=k8s.io/...=-N -l -dwarf=false"


def require(*modules):
    try:
        for module in modules:
            current_go.fetch(current_go.find(module), module)
    except current_go.Missing as missing:
        print(missing)
        sys.exit(77)


def environment(module, **variables):
    """Tools that run `go` themselves must find the same one."""
    return {**os.environ, "PATH": f"{pathlib.Path(current_go.find(module)).parent}:{os.environ['PATH']}", **variables}


def go(module, *arguments, **variables):
    subprocess.run([current_go.find(module), *map(str, arguments)], cwd=module, env=environment(module, **variables), check=True,
                   timeout=1200)
