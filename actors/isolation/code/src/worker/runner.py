"""Runs one job of the application. The messages are those of worker.rs."""

import atexit
import builtins
import json
import math  # Many scripts need it, and a waiting worker has time to load it.
import os
import sys

os.set_inheritable(3, False)
reports = open(3, "wb", closefd=False)
worker = os.getpid()


def report(message):
    if os.getpid() == worker:
        data = json.dumps(message, ensure_ascii=False).encode(errors="replace")
        reports.write(len(data).to_bytes(4, "little") + data)
        reports.flush()


def return_val(value):
    """Sets the result of the run: a string unchanged, any other value as JSON."""
    report({"Value": value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)})


def parse(job):
    try:
        return compile(job["code"], job["name"], "exec")
    except SyntaxError as error:
        line, column, message = error.lineno or 1, error.offset or 1, error.msg
    except ValueError as error:
        line, column, message = 1, 1, str(error)
    except (MemoryError, RecursionError):
        line, column, message = 1, 1, "the code is nested too deeply"
    report({"Syntax": {"line": max(line, 1), "column": max(column, 1), "message": message[:500]}})
    os._exit(1)


def execute(program, job):
    """Runs the program as the main module, and returns its exit status."""
    module = sys.modules["__main__"] = type(sys)("__main__")
    module.__file__ = sys.argv[0] = job["name"]
    try:
        builtins.return_val, builtins.input_data = return_val, json.loads(job["input"])
        exec(program, module.__dict__)
        return 0
    except SystemExit as end:
        if end.code is None or isinstance(end.code, int):
            return (end.code or 0) % 256
        print(end.code, file=sys.stderr)
    except MemoryError:
        # The frame is a constant, because no memory may be left to build it.
        os.write(3, b'\x0d\0\0\0"OutOfMemory"')
        os._exit(1)
    except BaseException as error:
        import linecache
        import traceback

        lines = [line + "\n" for line in job["code"].split("\n")]
        linecache.cache[job["name"]] = (0, None, lines, job["name"])
        # The frames of return_val and of the JSON encoder below it are not the code's own.
        trace = error.__traceback__
        while trace.tb_next and trace.tb_next.tb_frame.f_code is not return_val.__code__:
            trace = trace.tb_next
        trace.tb_next = None
        traceback.print_exception(type(error), error, error.__traceback__.tb_next)
    return 1


def finish():
    """Does the visible part of the interpreter's exit. The rest would take milliseconds."""
    if "threading" in sys.modules:
        sys.modules["threading"]._shutdown()
    atexit._run_exitfuncs()
    for stream in (sys.stdout, sys.stderr):
        try:
            stream.flush()
        except Exception:
            pass
    # This closes the files that the code has left open.
    sys.modules["__main__"].__dict__.clear()


def main():
    jobs = open(3, "rb", closefd=False)
    compile("pass", "", "exec")  # The first call is slow.
    report("Ready")
    job = json.loads(jobs.read(int.from_bytes(jobs.read(4), "little")))
    program, status = parse(job), 0
    report("Parsed")
    if job["executes"]:
        status = execute(program, job)
        finish()
    report({"Exit": status})
    os._exit(status)


main()
