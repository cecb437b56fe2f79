"""Opening, serving and closing databases."""

from __future__ import annotations

import atexit
import contextlib
import os
import sys
import threading
import weakref
from typing import TYPE_CHECKING, Self, TypeAlias, Unpack, overload

from .connections import Connection, ConnectOptions
from .errors import OperationalError

if TYPE_CHECKING:
    from . import _native

Path: TypeAlias = str | os.PathLike[str]

_CACHE_SIZE = 256 << 20
_CACHE_SIZE_MIN = 8 << 20
_LOADER_STACK_SIZE = 8 << 20

# Makes finding or opening a directory atomic.
_lock = threading.RLock()
# The open databases, by directory or, in memory, by object ID.
_open: weakref.WeakValueDictionary[str | int, Database] = weakref.WeakValueDictionary()
# A database that serves other processes is in use without a reference.
_serving: set[Database] = set()


class Database:
    """An open database. It is closed by `close`, when nothing refers to it or to a connection, or at exit."""

    _native: _native.Database

    def __init__(self, path: Path | None = None, *, cache_size: int = _CACHE_SIZE) -> None:
        """Opens or creates the database in a directory. With None or ":memory:", creates one in memory.

        `cache_size` limits the total size of its caches, in bytes.
        """
        _load_native()
        from . import _native

        if cache_size < _CACHE_SIZE_MIN:
            raise ValueError(f"cache_size must be at least {_CACHE_SIZE_MIN} bytes")
        #: The directory, or None in memory.
        self.path = _directory(path)
        self._process = os.getpid()
        self._socket_directories: list[str] = []
        # For the pytest plugin, which closes those that a test has left open.
        self._connections: list[weakref.ref[Connection]] | None = None
        with _lock:
            if _find(self.path) is not None:
                message = f"The database in {self.path} is already open in this process; use it, or connect(path)"
                raise OperationalError(2002, message)
            self._native = _native.Database(self.path, cache_size)
            self._is_open = True
            # Unlike `__del__`, this runs only when `connect` can no longer find the database.
            weakref.finalize(self, self._native.close).atexit = False
            _open[self.path or id(self)] = self

    def connect(self, **options: Unpack[ConnectOptions]) -> Connection:
        """Returns a new connection. See `Connection` for the options."""
        return Connection(self, **options)

    @overload
    def serve(self, socket: Path | None = None) -> str: ...

    @overload
    def serve(self, *, port: int) -> tuple[str, int]: ...

    def serve(self, socket: Path | None = None, *, port: int | None = None) -> str | tuple[str, int]:
        """Accepts MySQL clients until the database is closed, and returns the address.

        By default, it listens on a Unix socket that only this operating system user can connect to: at `socket`, or in
        a temporary directory. With `port`, it listens on 127.0.0.1, where every local user can connect; 0 selects a
        free port. Clients log in with the database's accounts. In a new database, `root` has no password.
        """
        address: str | tuple[str, int]
        if port is not None:
            if socket is not None:
                raise ValueError("Pass either socket or port; call serve twice for both")
            if not 0 <= port <= 65535:
                raise ValueError("port must be between 0 and 65535")
            address = "127.0.0.1", self._native.serve_port(port, os.urandom(32))
        elif socket is not None:
            address = os.path.abspath(socket)
            self._native.serve_socket(address, os.urandom(32))
        else:
            import tempfile

            directory = tempfile.mkdtemp(prefix="tidewater-")
            try:
                address = self.serve(os.path.join(directory, "mysql.sock"))
            except BaseException:
                os.rmdir(directory)
                raise
            self._socket_directories.append(directory)
        _serving.add(self)
        return address

    @property
    def closed(self) -> bool:
        """Whether the database is closed, or belongs to the parent process."""
        return not self._is_open or self._process != os.getpid()

    def close(self) -> None:
        """Ends all connections, rolls back their transactions, and releases the directory."""
        if self.closed:
            return
        try:
            self._native.close()
        finally:
            self._is_open = False
            _serving.discard(self)
            for directory in self._socket_directories:
                with contextlib.suppress(OSError):
                    os.rmdir(directory)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<{'closed ' if self.closed else ''}Database in {self.path or 'memory'}>"


def connect(path: Path | None = None, **options: Unpack[ConnectOptions]) -> Connection:
    """Connects to the database in a directory, or to a new one in memory. See `Connection` for the options.

    Connections to one directory share its `Database`, which is opened or created if necessary.
    """
    with _lock:
        database = _find(_directory(path)) or Database(path)
    try:
        return database.connect(**options)
    finally:
        # A traceback must not keep the directory locked.
        del database


def set_memory_limit(size: int) -> None:
    """Sets the memory limit of the whole process, in bytes. Near it, caches shrink and statements spill to disk."""
    _load_native()
    from . import _native

    _native.set_memory_limit(size)


def _load_native() -> None:
    """Loads the library. Importing the package does not, because pytest loads its plugin in every project."""
    if f"{__package__}._native" in sys.modules or threading.current_thread() is threading.main_thread():
        return

    def load() -> None:
        # The caller's own import reports the error.
        with contextlib.suppress(ImportError):
            from . import _native  # noqa: F401

    # The library's initializers need more stack than the calling thread may have.
    with _lock:
        loader, previous = threading.Thread(target=load), threading.stack_size(_LOADER_STACK_SIZE)
        try:
            loader.start()
        finally:
            threading.stack_size(previous)
        loader.join()


def _directory(path: Path | None) -> str | None:
    if path is None or path == ":memory:":
        return None
    if path == "":
        raise ValueError("The path is empty; pass None for a database in memory")
    return os.path.realpath(os.fsdecode(path))


def _find(directory: str | None) -> Database | None:
    database = None if directory is None else _open.get(directory)
    return None if database is None or database.closed else database


@atexit.register
def _close_all() -> None:
    for database in list(_open.values()):
        database.close()


def _reset_lock() -> None:
    global _lock
    _lock = threading.RLock()


os.register_at_fork(after_in_child=_reset_lock)
