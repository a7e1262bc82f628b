# Runs one job on a foreign server. wrapper.rs appends the call.
# The server escapes line ends between any two quotes, so no comment here may have one.
def umbel_run(encoded):
    import base64, builtins, io, json, linecache, sys, time, traceback

    job = json.loads(base64.b64decode(encoded))
    outcome, began, name = dict(status=1), time.monotonic(), job["name"]

    def return_val(value):
        outcome["value"] = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False, default=plain)

    def plain(value):
        return value.tolist() if hasattr(value, "tolist") else json.JSONEncoder().default(value)

    class Kept(io.BytesIO):
        def close(self):
            pass

    def execute():
        try:
            program = compile(job["code"], name, "exec")
        except SyntaxError as error:
            outcome["syntax"] = dict(
                line=max(error.lineno or 1, 1), column=max(error.offset or 1, 1), message=error.msg
            )
            return 1
        if job["executes"]:
            linecache.cache[name] = (0, None, job["code"].splitlines(True), name)
            builtins.return_val, builtins.input_data = return_val, json.loads(job["input"])
            module = sys.modules["__main__"] = type(sys)("__main__")
            exec(program, module.__dict__)
        return 0

    real, buffers = (sys.stdout, sys.stderr, sys.modules["__main__"]), (Kept(), Kept())
    sys.stdout, sys.stderr = (io.TextIOWrapper(buffer, "utf-8", "replace", write_through=True) for buffer in buffers)
    sys.stdin = io.TextIOWrapper(io.BytesIO(job["stdin"].encode()), "utf-8")
    try:
        outcome["status"] = execute()
    except SystemExit as end:
        if end.code is None or isinstance(end.code, int):
            outcome["status"] = (end.code or 0) % 256
        else:
            print(end.code, file=sys.stderr)
    except BaseException as error:
        trace = error.__traceback__.tb_next
        traceback.print_exception(type(error), error, trace and trace.tb_next)
    sys.stdout, sys.stderr, sys.modules["__main__"] = real
    outcome["stdout"], outcome["stderr"] = (buffer.getvalue().decode(errors="replace") for buffer in buffers)
    outcome["millis"] = int((time.monotonic() - began) * 1000)
    print("@umbel:%s;" % base64.b64encode(json.dumps(outcome, ensure_ascii=False).encode(errors="replace")).decode())
