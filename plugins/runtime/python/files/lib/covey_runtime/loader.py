"""Loads a function into a prewarmed process."""

import builtins
import importlib
import importlib.machinery
import os
import sys
import time

from covey import Error, _host

DEFAULT_HANDLER = "main.handler"
# Conventional directories for vendored dependencies. They are added to sys.path.
VENDORED = ("vendor", "python", "site-packages", "opt/python")
_CO_VARARGS, _CO_COROUTINE, _CO_ASYNC_GENERATOR = 0x04, 0x80, 0x200


def prepare_process(setup):
    """Apply the function's environment and search path before its code runs."""
    os.environ.update(setup.env)
    os.environ.pop("COVEY_PLUGIN", None)
    _host.exact = os.environ.pop("COVEY_EXACT_VALUES", None) is not None
    if "TZ" in os.environ:
        time.tzset()
    # The seed is unique to this process but dates from prewarming, so refresh it.
    random = sys.modules.get("random")
    if random is not None:
        random.seed()
    # The site module normally defines these, but the runtime starts without it.
    builtins.exit = builtins.quit = sys.exit
    # Search the function's directories first, and read their bytecode from the cache.
    dirs = [setup.code] + [os.path.join(setup.code, name) for name in VENDORED]
    sys.path[:0] = [f for f in dirs if os.path.isdir(f)]
    if "COVEY_PROVIDED_DIR" in os.environ:
        sys.path.append(os.environ["COVEY_PROVIDED_DIR"] + "/python")
    if setup.cache:
        _use_cache(setup.code + "/", setup.cache)


def _use_cache(code, cache):
    """Read the code's bytecode from the cache. sys.pycache_prefix would hide all other bytecode."""
    read = importlib.machinery.SourceFileLoader.get_data

    def get_data(self, path):
        if isinstance(path, str) and path.startswith(code) and "/__pycache__/" in path:
            try:
                return read(self, cache + path.replace("/__pycache__/", "/"))
            except OSError:
                pass  # Dependencies have their bytecode beside them.
        return read(self, path)

    importlib.machinery.SourceFileLoader.get_data = get_data


def load(setup):
    """Import the function's module and return its handler."""
    module_name, function = ("tasks", "") if serves_tasks(setup) else split_handler(setup.handler or DEFAULT_HANDLER)
    _extend_path(setup.code, module_name)
    if "DEBUGPY_LISTEN_PORT" in os.environ:
        sys.path.append(setup.code + "/.covey-debugpy")
        importlib.import_module("covey_debug")
    if serves_tasks(setup):
        from . import tasks

        listed = [name.strip().removesuffix(".py").replace("/", ".") for name in setup.handler.partition(":")[2].split(",") if name.strip()]
        return tasks.load(listed, setup.code, lambda name: _import(name, setup.code))
    if "COVEY_DURABLE" in os.environ:
        importlib.import_module("covey_runtime.checkpoints").install()
    module = _import(module_name, setup.code)
    if "COVEY_DURABLE" in os.environ:
        importlib.import_module("covey._hold").install()
        if "django" in sys.modules:
            _django().release_on_durable_threads()
    try:
        handler = getattr(module, function)
    except AttributeError:
        where = getattr(module, "__file__", None) or "the standard library"
        raise Error("HandlerNotFound", f"module {module_name} ({where}) has no {function}") from None
    if not callable(handler):
        raise Error("HandlerNotFound", f"{module_name}.{function} is not a function")
    if not _takes_two_arguments(handler):
        raise Error("BadHandler", f"{module_name}.{function} must take two arguments: (event, context)")
    return handler


def serves_tasks(setup):
    """Return whether the handler is `tasks` or `tasks:MODULE,MODULE`."""
    return setup.handler.partition(":")[0] == "tasks"


def _import(module_name, code):
    """Import the function's module, and set Django up if the module needs that and has not done it."""
    try:
        module = importlib.import_module(module_name)
    except Exception as err:
        if "django" not in sys.modules or not _django().set_up_after(err, code):
            raise
        module = None
    if "django" in sys.modules or "DJANGO_SETTINGS_MODULE" in os.environ:
        _django().set_up_for_calls(code)
    return module or importlib.import_module(module_name)


def _django():
    from . import django_support

    return django_support


def _takes_two_arguments(handler):
    """Check a plain function's parameters, without the cost of importing inspect."""
    if type(handler) is not type(load):
        return True
    code = handler.__code__
    required = code.co_argcount - len(handler.__defaults__ or ())
    return required <= 2 and (code.co_argcount >= 2 or bool(code.co_flags & _CO_VARARGS))


def _extend_path(code, module_name):
    """Make imports and relative paths work as they do when Python runs in the code directory."""
    os.chdir(code)
    own = [d for d in sys.path if (d + "/").startswith(code + "/")]
    given = [os.path.abspath(d) for d in os.environ.get("PYTHONPATH", "").split(":") if d]
    sys.path[1:1] = given
    if len(own) > 1:  # Child processes need the packages too.
        os.environ["PYTHONPATH"] = ":".join(given + own)
    # A script imports its siblings, and a project in src imports itself by name.
    for parts in (module_name.split(".")[:-1], ["src"]):
        if parts and os.path.isdir(os.path.join(*parts)):
            sys.path.append(os.path.join(code, *parts))
    for directory in own:
        for name in sorted(n for n in os.listdir(directory) if n.endswith(".pth")):
            with open(os.path.join(directory, name), "rb") as file:
                if file.read(4096).isascii():  # PyTorch gives models the same extension.
                    importlib.import_module("site").addpackage(directory, name, None)
    for name in os.listdir(code):  # A preloaded module must not hide one of the function's.
        if name.endswith(".py") and name not in ("__main__.py", "covey.py"):
            sys.modules.pop(name[:-3], None)


def split_handler(handler):
    """Split "module.function". The module part may contain dots or slashes."""
    module, _, function = handler.rpartition(".")
    module = module.strip("/").replace("/", ".")
    if not module or not function or ".." in module:
        raise Error("HandlerNotFound", f'the handler "{handler}" is not of the form module.function')
    return module, function


def is_async(handler):
    """Return whether the handler is a coroutine or async generator function."""
    while hasattr(handler, "func"):  # functools.partial
        handler = handler.func
    code = getattr(handler, "__code__", None)
    if code is None:
        code = getattr(getattr(type(handler), "__call__", None), "__code__", None)
    return code is not None and bool(code.co_flags & (_CO_COROUTINE | _CO_ASYNC_GENERATOR))


def import_loop():
    """Return the event loop that the function may have bound clients to while it was imported."""
    policy = getattr(sys.modules.get("asyncio.events"), "_event_loop_policy", None)
    # get_event_loop would create a loop.
    return getattr(getattr(policy, "_local", None), "_loop", None)


def _is_compiled(folder, name):
    """Return whether a module comes with bytecode that is always valid, as dependencies do."""
    try:
        with open(f"{folder}/__pycache__/{name[:-3]}.{sys.implementation.cache_tag}.pyc", "rb") as file:
            return file.read(5)[4:] == b"\1"
    except OSError:
        return False


def compile_all(code, cache):
    """Compile all modules under code into cache, in the layout of sys.pycache_prefix.

    The code is immutable, so the bytecode is never checked against its source. Files that
    fail to compile, such as templates, are skipped; importing one reports the error.
    """
    import importlib.util
    import py_compile

    sys.pycache_prefix = cache
    compiled = 0
    for parent, dirs, files in os.walk(code):
        dirs[:] = sorted(f for f in dirs if f != "__pycache__")
        for name in sorted(files):
            if not name.endswith(".py") or _is_compiled(parent, name):
                continue
            source = os.path.join(parent, name)
            try:
                py_compile.compile(
                    source,
                    cfile=importlib.util.cache_from_source(source),
                    doraise=True,
                    invalidation_mode=py_compile.PycInvalidationMode.UNCHECKED_HASH,
                )
                compiled += 1
            except (py_compile.PyCompileError, ValueError, RecursionError, MemoryError):
                pass
    return compiled
