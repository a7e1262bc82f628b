"""Runs one job of the application. The messages are those of worker.rs."""

import _io
import atexit
import builtins
import gc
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
    report({"Value": value if isinstance(value, str) else json.dumps(value, ensure_ascii=False, default=plain)})


def plain(value):
    """Converts the arrays and numbers of numpy, and raises the encoder's own error for other values."""
    return value.tolist() if hasattr(value, "tolist") else json.JSONEncoder().default(value)


class AfterImport:
    """A finder that changes one module as soon as the code has imported it."""

    def __init__(self, name, change):
        self.name, self.change = name, change
        sys.meta_path.insert(0, self)

    def find_spec(self, name, path, target=None):
        if name != self.name:
            return None
        found = (finder.find_spec(name, path) for finder in sys.meta_path if not isinstance(finder, AfterImport))
        spec = next(filter(None, found), None)
        if spec:
            load = spec.loader.exec_module
            spec.loader.exec_module = lambda module: (load(module), self.change(module))
        return spec


def install(job):
    """Writes the code into the working directory, and returns its path."""
    name = os.path.basename(job["name"])
    if name in ("", ".", "..") or len(name.encode()) > 255:
        name = "script"
    if name != job["name"]:
        # Traces have the caller's name for the code, and no file has that name.
        import linecache

        lines = _io.StringIO(job["code"].rstrip("\n") + "\n", None).readlines()
        linecache.cache[job["name"]] = (0, None, lines, job["name"])
    with open(name, "w", newline="") as file:
        file.write(job["code"])
    sys.path.insert(0, os.getcwd())
    return os.path.abspath(name)


def prepare_children(spawn, job, path):
    """Lets a process of `multiprocessing` that loads the code again find our two names."""
    starter, prepare = os.path.join(os.path.dirname(path), ".main.py"), spawn.get_preparation_data
    with open(starter, "w") as file:
        file.write(
            f"__import__('builtins').input_data = __import__('json').loads({job['input']!r})\n"
            "__import__('builtins').return_val = lambda value: None\n"
            f"__file__ = {path!r}\n"
            f"exec(compile({job['code']!r}, __file__, 'exec'))\n"
        )
    spawn.get_preparation_data = lambda name: {**prepare(name), "init_main_from_path": starter}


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
    path, sys.argv[0] = install(job), job["name"]
    module.__file__ = path
    AfterImport("multiprocessing.spawn", lambda spawn: prepare_children(spawn, job, path))
    try:
        builtins.return_val, builtins.input_data = return_val, json.loads(job["input"])
        exec(program, module.__dict__)
        return 0
    except SystemExit as end:
        return status_of(end)
    except MemoryError:
        # The frame is a constant, because no memory may be left to build it.
        os.write(3, b'\x0d\0\0\0"OutOfMemory"')
        os._exit(1)
    except BaseException as error:
        # The frames of return_val and of the JSON encoder below it are not the code's own.
        trace = error.__traceback__
        while trace.tb_next and trace.tb_next.tb_frame.f_code is not return_val.__code__:
            trace = trace.tb_next
        trace.tb_next = None
        error.__traceback__ = error.__traceback__.tb_next
        try:
            sys.excepthook(type(error), error, error.__traceback__)
        except SystemExit as end:
            return status_of(end)
        except BaseException:
            sys.__excepthook__(*sys.exc_info())
    return 1


def status_of(end):
    if end.code is None or isinstance(end.code, int):
        return (end.code or 0) % 256
    print(end.code, file=sys.stderr)
    return 1


def flush(streams):
    for stream in streams:
        try:
            stream.flush()
        except Exception:
            pass


def finish():
    """Does the visible part of the interpreter's exit. The rest would take milliseconds."""
    if "threading" in sys.modules:
        sys.modules["threading"]._shutdown()
    atexit._run_exitfuncs()
    # The collector may close a file before the buffer that belongs to it.
    flush([it for it in gc.get_objects() if issubclass(type(it), _io._IOBase)])
    # Finalizers need the globals, so those are cleared only if the collector cannot free them.
    namespace = id(getattr(sys.modules.pop("__main__", None), "__dict__", None))
    gc.collect()
    for kept in [it for it in gc.get_objects() if id(it) == namespace and type(it) is dict]:
        if kept.get("__name__") == "__main__":
            kept.clear()
    flush([sys.stdout, sys.stderr])


def main():
    jobs = open(3, "rb", closefd=False)
    compile("pass", "", "exec")  # The first call is slow.
    gc.freeze()  # Later collections skip the objects of the start.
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
