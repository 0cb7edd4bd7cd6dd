"""What the upgrade tests share that run commands step by step."""
import argparse
import subprocess
from collections.abc import Callable

from harness import ROOT
from harness.cluster import Server


class Problem(Exception):
    pass


def expect(binary: str, server: Server, *arguments: object, code: int = 0, says: str = "") -> None:
    own = arguments.index("--") if "--" in arguments else len(arguments)
    command = [binary, *map(str, arguments[:own]), "--endpoints", server.endpoint, *map(str, arguments[own:])]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    if done.returncode != code or says not in done.stdout + done.stderr:
        raise Problem(f"{binary} {arguments} ended with {done.returncode}: {done.stdout}{done.stderr}")


def main(steps: Callable[[argparse.Namespace], None], description: str) -> str | int:
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--conclave", default=str(ROOT / "build/release/conclave"), help="this build")
    try:
        steps(parser.parse_args())
    except Problem as problem:
        return str(problem)
    return 0
