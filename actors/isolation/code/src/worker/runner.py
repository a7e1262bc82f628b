"""Runs one job of the application. The messages are those of worker.rs."""

import _io
import atexit
import binascii
import builtins
import gc
import json
import math  # Many scripts need it, and a waiting worker has time to load it.
import os
import sys

os.set_inheritable(3, False)
reports = open(3, "wb", closefd=False)
worker, home = os.getpid(), os.getcwd()
FILE_PIECE_BYTES = 9 << 10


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
    sys.path.insert(0, home)
    return os.path.abspath(name)


def prepare_children(spawn, job, path):
    """Lets a process of `multiprocessing` that loads the code again find our two names."""
    starter, prepare = os.path.join(home, ".main.py"), spawn.get_preparation_data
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


def save_charts(pyplot):
    """Makes `show` save figures, whichever backend the code chooses."""
    count = 0

    def save(figure, *_, **__):
        nonlocal count
        count += 1
        while os.path.lexists(path := os.path.join(home, f"chart-{count}.png")):
            count += 1
        figure.savefig(path, format="png")

    def show(*_, **__):
        for number in pyplot.get_fignums():
            save(pyplot.figure(number))
        pyplot.close("all")

    pyplot.show, pyplot.Figure.show = show, save


def send_files(script):
    """Sends the regular files of the working directory, except hidden ones and the code."""
    # With namespaces, an interpreter below /tmp is mounted into the working directory. Without them,
    # each file of an overlay can look like a mount.
    has_mounts = os.path.ismount(home)

    def own(directory, names):
        paths = (os.path.join(directory, name) for name in sorted(names) if not name.startswith("."))
        return [path for path in paths if not (has_mounts and os.path.ismount(path))]

    for directory, folders, names in os.walk(home, onerror=lambda error: print(error, file=sys.__stderr__)):
        folders[:] = map(os.path.basename, own(directory, folders))
        for path in own(directory, names):
            if path == script or os.path.islink(path) or not os.path.isfile(path):
                continue
            try:
                file = open(path, "rb")
            except OSError as error:
                print(error, file=sys.__stderr__)
                continue
            with file:
                while piece := file.read(FILE_PIECE_BYTES):
                    report({"Piece": binascii.b2a_base64(piece, newline=False).decode()})
            report({"File": os.fsencode(os.path.relpath(path, home)).decode(errors="backslashreplace")})


def execute(program, job, path):
    """Runs the program as the main module, and returns its exit status."""
    module = sys.modules["__main__"] = type(sys)("__main__")
    module.__file__, sys.argv[0] = path, job["name"]
    if job["wants_files"]:
        AfterImport("matplotlib.pyplot", save_charts)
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


def free_globals():
    """Runs the finalizers of the code's objects, which closes the files that it has left open."""
    # The collector may close a file before the buffer that belongs to it.
    flush([it for it in gc.get_objects() if issubclass(type(it), _io._IOBase)])
    # Finalizers need the globals, so those are cleared only if the collector cannot free them.
    namespace = id(getattr(sys.modules.pop("__main__", None), "__dict__", None))
    gc.collect()
    for kept in [it for it in gc.get_objects() if id(it) == namespace and type(it) is dict]:
        if kept.get("__name__") == "__main__":
            kept.clear()


def finish():
    """Does the visible part of the interpreter's exit. The rest would take milliseconds."""
    if "threading" in sys.modules:
        sys.modules["threading"]._shutdown()
    atexit._run_exitfuncs()
    try:
        free_globals()
    except MemoryError:
        # The list of all objects does not fit, but the code itself has not failed.
        getattr(sys.modules.get("__main__"), "__dict__", {}).clear()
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
        path = install(job)
        status = execute(program, job, path)
        finish()
        if job["wants_files"] and os.getpid() == worker:
            send_files(path)
    report({"Exit": status})
    os._exit(status)


main()
