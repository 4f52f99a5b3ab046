"""An asyncio client for the json dialect of a sotto relay, over TCP or TLS.

Messages are encrypted end to end with NaCl boxes. The module requires Python 3.8 and
PyNaCl (python3-nacl in Debian). docs/spec/json-client.md describes the protocol.

This dialect cannot talk to sotto's own clients; docs/scripts.md has a worker that can.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import hashlib
import inspect
import json
import logging
import os
import re
import secrets
import ssl
import struct
import sys
import tempfile
import time
from pathlib import Path
from typing import Any, Awaitable, Callable, Dict, Iterator
from weakref import WeakValueDictionary, finalize

from nacl.exceptions import CryptoError
from nacl.public import Box, PrivateKey, PublicKey

if sys.platform == "win32":
    import msvcrt
else:
    import fcntl

__all__ = ["Message", "RelayError", "SecureRelayClient"]

Message = Dict[str, Any]

MAX_FRAME = 16 << 20  # bytes of JSON accepted from a relay
MAX_EVENTS = 4096  # waiting for run(); the client stops reading when there are more
MAX_PEERS = 100_000
MAX_SAVED = 1000  # peers in a key file, beyond which it takes only those that the client writes to
MAX_HELD = 1000  # messages that wait for the keys of offline recipients
MAX_NONCES = 4096
BURST = 10  # messages written without a pause
TLS_PORT = 8443  # where TLS is the default
ANSWER_INTERVAL = 10  # seconds between answers to one peer's key announcements
BRIEF_WAIT = 2.0  # seconds to wait for an answer that the client can do without
KEY_FILE_VERSION = 1
UNREADABLE = "unreadable"  # the nonce of a notice that a message could not be read

log = logging.getLogger(__name__)


class RelayError(ConnectionError):
    """The relay cannot be reached, has refused the client, or has closed the connection."""


def b64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def encode_message(message: Message) -> bytes:
    body = json.dumps(message).encode()
    return struct.pack(">I", len(body)) + body


async def read_message(reader: asyncio.StreamReader) -> Message:
    (length,) = struct.unpack(">I", await reader.readexactly(4))
    if length > MAX_FRAME:
        raise ValueError("invalid message length")
    message = json.loads(await reader.readexactly(length))
    if not isinstance(message, dict) or "t" not in message:
        raise ValueError("message without a type")
    return message


def seal(private: PrivateKey, public: PublicKey, plaintext: bytes) -> tuple[str, str]:
    nonce = secrets.token_bytes(24)  # new for every message
    ciphertext = Box(private, public).encrypt(plaintext, nonce).ciphertext
    return b64(nonce), b64(ciphertext)


def unseal(private: PrivateKey, public: PublicKey, nonce: str, ciphertext: str) -> bytes:
    box = base64.b64decode(ciphertext, validate=True)
    return Box(private, public).decrypt(box, base64.b64decode(nonce, validate=True))


def address_of(public: PublicKey) -> str:
    """Returns the address derived from a key."""
    return base64.b32encode(hashlib.sha256(bytes(public)).digest()).decode()[:16]


def _key_folder(keep_keys: bool | str | os.PathLike[str]) -> Path | None:
    """Returns the folder for key files, or None if keys are not to be kept."""
    if keep_keys is True:
        keep_keys = os.environ.get("SOTTO_PYTHON_KEYS", "")
        if keep_keys.lower() in ("off", "0", "no", "false"):
            return None
    if keep_keys is False:
        return None
    if keep_keys:
        return Path(keep_keys).expanduser().absolute()
    config = Path(os.environ.get("APPDATA" if sys.platform == "win32" else "XDG_CONFIG_HOME", ""))
    return (config if config.is_absolute() else Path.home() / ".config") / "sotto" / "python"


def _make_private_folder(folder: Path) -> None:
    if not folder.parent.exists() and folder.parent != folder:
        _make_private_folder(folder.parent)
    folder.mkdir(0o700, exist_ok=True)


class _KeyFile:
    """The private key of one address at one relay, and its peers' keys, as JSON.

    Processes share the file: each change reads it again under a lock, and replaces it whole.
    """

    def __init__(self, folder: Path, relay: str, addr: str) -> None:
        """Reads or creates the file. It raises ValueError if the file exists but cannot be understood."""
        self._owner = {"relay": relay, "address": addr}
        digest = hashlib.sha256(json.dumps([relay, addr]).encode()).hexdigest()
        self.path = folder / f"{re.sub('[^A-Za-z0-9]', '_', addr[:32])}-{digest[:32]}.json"
        self.private = PrivateKey.generate()
        self.peers: dict[str, PublicKey] = {}
        self.changed: set[str] = set()  # see _Peers
        self._failed = False
        self.is_new = not self._read()
        if self.is_new:
            with self._locked():
                if not self._read():
                    self._write()
        if sys.platform != "win32" and self.path.stat().st_mode & 0o077:
            log.warning("other users have access to the private key in %s; run chmod 600 on it", self.path)

    def update(self, peer: str, key: PublicKey | None, changed: bool = False) -> None:
        """Adds a peer's key unless the file has one, or removes it, and notes whether it has shown another.

        A failure is logged, once.
        """
        try:
            with self._locked():
                self._read()
                if key is None:
                    self.peers.pop(peer, None)
                else:
                    self.peers.setdefault(peer, key)
                self.changed = self.changed | {peer} if changed else self.changed - {peer}
                self._write()
        except (OSError, ValueError) as error:
            if not self._failed:
                log.warning("cannot save the peers' keys, so changes to them last only for this run: %s", error)
            self._failed = True

    @contextlib.contextmanager
    def _locked(self) -> Iterator[None]:
        _make_private_folder(self.path.parent)
        lock = os.open(self.path.with_suffix(".lock"), os.O_RDWR | os.O_CREAT, 0o600)
        try:
            if sys.platform == "win32":
                msvcrt.locking(lock, msvcrt.LK_LOCK, 1)
            else:
                fcntl.flock(lock, fcntl.LOCK_EX)
            yield
        finally:
            os.close(lock)

    def _read(self) -> bool:
        """Reads the file, and reports whether it exists."""
        try:
            stored = json.loads(self.path.read_bytes())
            version = stored["version"]
            if not isinstance(version, int):
                raise ValueError("its version is not a number")
            if version == KEY_FILE_VERSION:
                self._decode(stored)
                return True
        except FileNotFoundError:
            return False
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            reason = f"it has no {error}" if isinstance(error, KeyError) else error
            raise ValueError(f"the key file {self.path} is damaged ({reason}); restore it, or delete it to get "
                             "a new key, which peers refuse until they forget the old one") from error
        raise ValueError(f"the key file {self.path} has version {version!r}, and this module reads only "
                         f"version {KEY_FILE_VERSION}; upgrade secure_relay_client.py")

    def _decode(self, stored: Message) -> None:
        private = PrivateKey(base64.b64decode(stored["private_key"], validate=True))
        if b64(bytes(private.public_key)) != stored["public_key"]:
            raise ValueError("its private and public keys do not match")
        self.peers = {peer: PublicKey(base64.b64decode(key, validate=True)) for peer, key in stored["peers"].items()}
        self.changed = set(stored.get("changed", [])) & set(self.peers)
        self.private = private

    def _write(self) -> None:
        stored = {
            "version": KEY_FILE_VERSION, **self._owner,
            "private_key": b64(bytes(self.private)), "public_key": b64(bytes(self.private.public_key)),
            "peers": {peer: b64(bytes(key)) for peer, key in self.peers.items()}, "changed": sorted(self.changed),
        }
        descriptor, temporary = tempfile.mkstemp(".tmp", dir=self.path.parent)  # with mode 0600
        try:
            with open(descriptor, "w") as file:
                print(json.dumps(stored, indent=2), file=file, flush=True)
                os.fsync(descriptor)
            os.replace(temporary, self.path)
        except BaseException:
            os.unlink(temporary)
            raise


def _open_key_file(keep_keys: bool | str | os.PathLike[str], relay: str, addr: str) -> _KeyFile | None:
    cost = "it cannot read what was sent to it between runs, and peers who know an earlier key refuse it"
    try:
        if folder := _key_folder(keep_keys):
            return _KeyFile(folder, relay, addr)
        log.info("the key of %r is not kept, so %s", addr, cost)
    except (OSError, RuntimeError) as error:  # RuntimeError: there is no home folder
        log.warning("cannot keep the key of %r (%s), so %s; set SOTTO_PYTHON_KEYS to a writable folder, or to off",
                    addr, error, cost)
    return None


def _log_problem(event: Message) -> None:
    if event["t"] == "error":
        log.warning("the relay refused a message: %r", event.get("msg"))
    elif event["t"] == "unreadable":
        log.warning("cannot read a message from %r: %s", event["from"], event["text"])
    elif event["t"] == "lost":
        log.warning("%r could not read the message %r, because a key has changed", event["from"], event["id"])


def _log_unhandled(events: asyncio.Queue[Message | None]) -> None:
    """Empties a queue that run() will not read any more, and logs what the application has missed."""
    missed = 0
    while not events.empty():
        if event := events.get_nowait():
            _log_problem(event)
            missed += bool(event.get("ct"))
    if missed:
        log.warning("%d received message(s) are lost; keep run() going to pass them to on_message", missed)


def _log_unsent(held: dict[str, list[tuple[bytes, str | None]]]) -> None:
    for peer, messages in held.items():
        log.warning("%d message(s) to %r were never sent; send them again after %r has been online",
                    len(messages), peer, peer)


class _Peers:
    """The first key seen from each address, and the state of key exchanges."""

    def __init__(self, file: _KeyFile | None) -> None:
        self._file = file
        self.keys: dict[str, PublicKey] = dict(file.peers) if file else {}
        self.unconfirmed = set(self.keys)  # peers who may have a new key by now
        self.changed = set(file.changed if file else ())  # peers who last presented another key than that in keys
        self.refusing: set[str] = set()  # peers who last said that they remember another key for us
        self.asked: set[str] = set()  # peers who have our key and owe us theirs
        self.offline: set[str] = set()  # those of them for whom the relay has stored our key
        self.answered: dict[str, float] = {}  # when we last answered an announcement
        self._nonces: dict[bytes, None] = {}  # oldest first

    def key_of(self, sender: str, pub: str | None) -> PublicKey:
        """Returns the key of a sender who claims pub, or claims none."""
        known = self.keys.get(sender)
        key = PublicKey(base64.b64decode(pub, validate=True)) if pub else known
        if key is None:
            raise ValueError("the sender has not announced a key")
        if known and known != key:
            raise ValueError("not the expected key; if the sender confirms a new one, call forget()")
        if re.fullmatch("[A-Z2-7]{16}", sender) and address_of(key) != sender:
            raise ValueError("not the expected key: the address is derived from another one")
        return key

    def pin(self, sender: str, key: PublicKey) -> None:
        if sender not in self.keys and len(self.keys) >= MAX_PEERS:
            raise ValueError("too many peers; call forget() for those you no longer need")
        self.keys[sender] = key
        self._set_changed(sender, False)
        self.refusing.discard(sender)
        if self._file and len(self._file.peers) < MAX_SAVED:
            self.save(sender)

    def _set_changed(self, peer: str, changed: bool) -> None:
        """A later run must know too, or it would leave messages for the old key at the relay."""
        if self._file and peer in self._file.peers and changed != (peer in self.changed):
            self._file.update(peer, self.keys[peer], changed)
        (self.changed.add if changed else self.changed.discard)(peer)

    def save(self, peer: str) -> None:
        if self._file and peer not in self._file.peers:
            self._file.update(peer, self.keys[peer])

    def forget(self, peer: str) -> None:
        self.keys.pop(peer, None)
        self.answered.pop(peer, None)
        self.unconfirmed.discard(peer)
        self.changed.discard(peer)
        self.refusing.discard(peer)
        if self._file:
            self._file.update(peer, None)

    def note_claim(self, sender: str, pub: str | None, live: bool) -> bool:
        """Reports whether a message's key differs from the known one. A stored message is too old to confirm it."""
        if pub and live:
            self.unconfirmed.discard(sender)
        if pub and sender in self.keys and PublicKey(base64.b64decode(pub, validate=True)) != self.keys[sender]:
            self._set_changed(sender, True)
            self.asked.discard(sender)
            self.answered.pop(sender, None)  # a refusal may replace an answer that is not written yet
            return True
        return False

    def should_answer(self, sender: str) -> bool:
        """Reports whether to answer an announcement. Peers who always did would never stop."""
        if sender in self.asked:
            self.asked.remove(sender)
            return False
        now = time.monotonic()
        if sender in self.answered and now - self.answered[sender] < ANSWER_INTERVAL:
            return False
        self.answered[sender] = now
        return True

    def use_nonce(self, key: PublicKey, nonce: str) -> bool:
        """Records the nonce of a box shared with a peer, and reports whether it is new."""
        name = bytes(key) + base64.b64decode(nonce)
        is_new = name not in self._nonces
        self._nonces[name] = None
        if len(self._nonces) > MAX_NONCES:
            del self._nonces[next(iter(self._nonces))]
        return is_new


class _Connection:
    """One connection: paced writes, the events read from it, and why it ended."""

    def __init__(self, writer: asyncio.StreamWriter, rate: float) -> None:
        self.writer = writer
        self.events: asyncio.Queue[Message | None] = asyncio.Queue(MAX_EVENTS)
        self.registered = False
        self.closed = False  # by the application
        self.dispatching = False  # run() is handling an event
        self.has_sent = False  # a message of the application
        self.replies: dict[str, Message] = {}  # by recipient, until the backlog has been read
        self.error: str | None = None
        self._changed = asyncio.Event()
        self._writing = asyncio.Lock()
        self._interval = 1 / rate
        self._due = 0.0
        finalize(self, _log_unhandled, self.events)

    def check(self) -> None:
        if self.error is not None:
            raise RelayError(self.error)

    def notify(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()

    async def wait(self, until: float) -> None:
        """Waits for notify(), the end of the connection, or a time on the monotonic clock."""
        self.check()
        with contextlib.suppress(asyncio.TimeoutError):
            await asyncio.wait_for(self._changed.wait(), until - time.monotonic())

    async def write(self, message: Message) -> None:
        async with self._writing:  # a relay drops messages that exceed its rate
            now = time.monotonic()
            self._due = max(self._due, now - BURST * self._interval) + self._interval
            await asyncio.sleep(self._due - now)
            self.check()
            try:
                self.writer.write(encode_message(message))
                await self.writer.drain()
            except OSError as error:
                raise RelayError(f"the connection was lost ({error}); call connect()") from error

    async def reply(self, message: Message) -> None:
        """Replies to an announcement. Of a peer's stored ones, only the last can be from its current run."""
        if self.registered:
            await self.write(message)
        else:
            self.replies[message["to"]] = message

    async def read_refusals(self, reader: asyncio.StreamReader, receive: Callable[[Message], Awaitable[None]]) -> None:
        """Makes one last request, and reads up to its answer, so that the relay has seen all that was sent."""
        await asyncio.sleep(self._due + self._interval - time.monotonic())
        self.writer.write(encode_message({"t": "capabilities"}))
        while True:
            message = await read_message(reader)
            if message["t"] == "capabilities" or message.get("msg") == "unknown type":
                return
            with contextlib.suppress(RelayError):  # it is too late to reply
                await receive(message)

    def end(self, error: str) -> None:
        self.writer.close()
        self.stop(error)

    def stop(self, error: str) -> None:
        """Fails those who use the connection, and leaves it open."""
        self.error = self.error or error
        self.notify()
        if self.events.empty():
            self.events.put_nowait(None)  # wakes run()


class SecureRelayClient:
    """An address at a relay. Any number of tasks of one event loop may use it.

    addr: the address to register; by default it is derived from the key.
    tls: True verifies the relay against the system's certificates. Pass an SSLContext
        for a private certificate authority. The default is True for port 8443, otherwise False.
    private_key: a key that you keep yourself, to which the relay then binds the address.
    keep_keys: with addr and without private_key, the client's key and its peers' keys are kept
        in a file for this host, port and addr. False turns that off, and a path names the folder.
        True leaves both to SOTTO_PYTHON_KEYS ("off" or a folder), or uses ~/.config/sotto/python.
        A damaged file raises ValueError. A folder that cannot be written causes a warning.
    timeout: seconds to wait for the relay, and for a recipient's key.
    rate, max_message: messages per second and bytes of JSON that the relay allows.
    token: for a private relay.
    """

    def __init__(
        self, host: str, port: int, addr: str | None = None, *,
        tls: bool | ssl.SSLContext | None = None, private_key: PrivateKey | None = None,
        timeout: float = 30, rate: float = 19, max_message: int = 65536, token: str | None = None,
        keep_keys: bool | str | os.PathLike[str] = True,
    ) -> None:
        self.host, self.port, self.timeout = host, port, timeout
        self._tls = str(port) == str(TLS_PORT) if tls is None else tls
        self._rate, self._max_message = rate, max_message
        self._auth = {"auth": token} if token else {}
        file = _open_key_file(keep_keys, f"{host}:{port}".lower(), addr) if addr and private_key is None else None
        self._private = file.private if file else private_key or PrivateKey.generate()
        self._binds = private_key is not None or not addr
        self._key_is_new = not self._binds and (file is None or file.is_new)  # peers may remember another one
        self.public_key = b64(bytes(self._private.public_key))
        self.addr = addr or address_of(self._private.public_key)
        self._peers = _Peers(file)
        self._turns: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._held: dict[str, list[tuple[bytes, str | None]]] = {}  # data and id, by recipient
        self._releasing: set[asyncio.Task[None]] = set()
        self._connection: _Connection | None = None
        self._reading: asyncio.Task[None] | None = None
        finalize(self, _log_unsent, self._held)  # also runs when the program exits

    def on_message(self, sender: str, plaintext: bytes) -> Any:
        """Receives each message. Assign or override it, with a function or a coroutine."""
        raise NotImplementedError("a message has arrived; set on_message to receive it")

    def on_event(self, event: Message) -> Any:
        """Receives everything else: event["t"] is "ack", "queued", "error", "unreadable" or "lost"."""
        _log_problem(event)

    async def connect(self) -> None:
        """Connects and registers, or raises RelayError. Call it again after a lost connection."""
        if self._connection is not None and self._connection.error is None:
            return
        deadline = time.monotonic() + self.timeout
        reader, writer = await self._dial()
        connection = self._connection = _Connection(writer, self._rate)
        self._reading = asyncio.create_task(self._read(reader, connection))
        try:
            pubkey = {"pubkey": self.public_key} if self._binds else {}
            await connection.write({"t": "register", "addr": self.addr, **pubkey, **self._auth})
            while not connection.registered:
                if time.monotonic() >= deadline:
                    raise RelayError(self._cannot_connect("no answer"))
                await connection.wait(deadline)
            for peer in list(self._held):
                if peer in self._peers.keys:
                    self._release_soon(connection, peer)
                else:  # the relay may have lost our key
                    await self._ask(connection, peer)
        except BaseException:
            await self.close()
            raise

    async def run(self) -> None:
        """Calls on_message and on_event, one call at a time, until close() is called.

        It raises RelayError if the connection is lost. An exception in a handler is
        logged, and the message is not acknowledged.
        """
        connection = self._current()
        while not connection.closed:
            if connection.events.empty():
                connection.check()
            event = await connection.events.get()
            connection.dispatching = True
            try:
                if event is not None:
                    await self._dispatch(connection, event)
            except Exception:
                log.exception("a message handler failed")
            connection.dispatching = False

    async def send(self, to: str, data: bytes | str, *, id: str | None = None) -> None:
        """Encrypts data and writes it to the relay. A str is sent as UTF-8.

        The first message to an address needs the recipient's key. If the recipient is offline,
        send returns, and this client holds the message until the key comes; see unsent. If it is
        online and does not answer, send raises TimeoutError. If its key has changed, or it refuses
        ours, send raises ValueError. A return does not mean that the message has arrived; with an
        id, the recipient answers with an "ack".
        """
        if isinstance(data, str):
            data = data.encode()
        if not isinstance(data, (bytes, bytearray, memoryview)):
            raise TypeError(f"data must be bytes or str, not {type(data).__name__}")
        if not isinstance(to, str) or not re.fullmatch(r"[^\x00-\x1f\x7f-\x9f]+", to):
            raise ValueError("the recipient must be a non-empty str without control characters")
        connection = self._current()
        data = bytes(data)
        self._box(to, self._private.public_key, data, id)  # checks the size, which no key changes
        async with self._turn(to):
            await self._confirm_key(connection, to)
            if to not in self._held:
                await self._fetch_key(connection, to)
            if to in self._peers.keys:
                await self._write_held(connection, to)
                await self._write(connection, to, data, id)
            elif self.unsent >= MAX_HELD:
                raise TimeoutError(f"not sent: {to!r} is offline, and {MAX_HELD} messages already wait for keys")
            else:
                if to not in self._held:
                    self._report_held(to)
                self._held.setdefault(to, []).append((data, id))

    @property
    def unsent(self) -> int:
        """The number of messages that wait in this client for the keys of offline recipients."""
        return sum(map(len, self._held.values()))

    async def flush(self) -> None:
        """Waits until unsent is 0. Use asyncio.wait_for to limit the time.

        It raises RelayError if the connection is lost, and ValueError if a recipient refuses our key.
        """
        while self._held:
            for peer in self._held:
                self._check_accepted(peer)
            await self._current().wait(time.monotonic() + self.timeout)

    def forget(self, peer: str) -> None:
        """Forgets a peer's key, also in the key file, so that the next one is trusted."""
        self._peers.forget(peer)

    async def close(self) -> None:
        """Closes the connection and makes run() return."""
        connection, reading = self._connection, self._reading
        if connection is None or reading is None:
            return
        if self._held and not connection.closed:
            self._report_unsent()
        connection.closed = True
        reason = "the client is closed; call connect()"
        connection.stop(reason)
        reading.cancel()
        try:
            await asyncio.wait([reading])
        finally:
            self._report_unhandled(connection.events)
            connection.end(reason)
        await asyncio.wait([reading, *self._releasing])
        try:
            await asyncio.wait_for(asyncio.shield(connection.writer.wait_closed()), self.timeout)
        except asyncio.TimeoutError:
            connection.writer.transport.abort()
        except OSError:
            pass  # it was broken already

    def _report_held(self, peer: str) -> None:
        log.warning("%r is offline and its key is not known yet, so messages to it wait in this "
                    "program; keep it running until %r has connected, or await flush()", peer, peer)

    def _report_unsent(self) -> None:
        log.warning("%d message(s) are not sent yet: their recipients have not been online", self.unsent)

    def _report_unhandled(self, events: asyncio.Queue[Message | None]) -> None:
        _log_unhandled(events)

    def _current(self) -> _Connection:
        if self._connection is None:
            raise RelayError("not connected; await connect() first")
        return self._connection

    def _cannot_connect(self, reason: str) -> str:
        medium = "TLS (for plain TCP, pass tls=False)" if self._tls else "plain TCP (for TLS, pass tls=True)"
        return (f"cannot connect to {self.host}:{self.port}: {reason}; "
                f"check that a relay serves the json dialect there over {medium}")

    async def _dial(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        try:
            opening = asyncio.open_connection(self.host, self.port, ssl=self._tls or None)
            return await asyncio.wait_for(opening, self.timeout)
        except ssl.SSLCertVerificationError as error:
            raise RelayError(
                f"cannot verify the certificate of {self.host}: {error.verify_message}; "
                "for a private authority, pass tls=ssl.create_default_context(cafile=...)") from error
        except (OSError, asyncio.TimeoutError) as error:
            raise RelayError(self._cannot_connect(str(error) or "no answer")) from error

    def _envelope(self, to: str, nonce: str = "", ciphertext: str = "") -> Message:
        """Returns a "send" message. Without a ciphertext it announces our key."""
        return {"t": "send", "to": to, "pub": self.public_key, "nonce": nonce, "ct": ciphertext}

    def _turn(self, peer: str) -> asyncio.Lock:
        """Returns the lock that keeps the messages to a peer in order."""
        return self._turns.setdefault(peer, asyncio.Lock())

    def _box(self, to: str, key: PublicKey, data: bytes, id: str | None) -> Message:
        message = self._envelope(to, *seal(self._private, key, data))
        if id is not None:
            message["id"] = id
        if len(json.dumps(message)) > self._max_message:
            raise ValueError(f"the message exceeds {self._max_message} bytes once encrypted; split it")
        return message

    async def _write(self, connection: _Connection, to: str, data: bytes, id: str | None) -> None:
        key = self._peers.keys[to]
        message = self._box(to, key, data, id)
        if to != self.addr:  # or the relay could return our own box as the peer's
            self._peers.use_nonce(key, message["nonce"])
        self._peers.save(to)
        connection.has_sent = True
        await connection.write(message)

    async def _write_held(self, connection: _Connection, peer: str) -> None:
        while peer in self._held and peer in self._peers.keys:
            await self._write(connection, peer, *self._held[peer][0])
            del self._held[peer][0]
            if not self._held[peer]:
                del self._held[peer]
                connection.notify()

    def _release_soon(self, connection: _Connection, peer: str) -> None:
        async def release() -> None:
            with contextlib.suppress(RelayError):  # connect() tries again
                async with self._turn(peer):
                    await self._write_held(connection, peer)

        task = asyncio.create_task(release())
        self._releasing.add(task)
        task.add_done_callback(self._releasing.discard)

    def _pin(self, connection: _Connection, peer: str, key: PublicKey) -> None:
        is_new = peer not in self._peers.keys
        self._peers.pin(peer, key)
        if is_new and peer in self._held:
            self._release_soon(connection, peer)
        elif is_new and self._key_is_new and not connection.registered:  # it may have answered an earlier run
            self._peers.unconfirmed.add(peer)

    async def _ask(self, connection: _Connection, peer: str) -> None:
        self._peers.asked.add(peer)
        await connection.write(self._envelope(peer))

    async def _confirm_key(self, connection: _Connection, peer: str) -> None:
        """Exchanges keys again if either side may have a new one, which would make a message unreadable."""
        peers = self._peers
        if not any(peer in doubtful for doubtful in (peers.unconfirmed, peers.changed, peers.refusing)):
            return
        peers.unconfirmed.add(peer)
        peers.offline.discard(peer)
        await self._ask(connection, peer)
        deadline = time.monotonic() + min(BRIEF_WAIT, self.timeout)
        while peer in peers.unconfirmed and peer not in peers.offline and time.monotonic() < deadline:
            await connection.wait(deadline)
        if peer in peers.changed:
            raise ValueError(f"not sent: the key of {peer!r} has changed, or somebody else is using that address; "
                             f"if its owner confirms a new key, call forget({peer!r}) once and send again")
        self._check_accepted(peer)
        if peer in peers.unconfirmed and peer not in peers.offline:  # peers answer only once in ANSWER_INTERVAL
            peers.asked.discard(peer)
        if peer in peers.unconfirmed and (peer not in peers.offline or self._key_is_new):
            log.warning("%r did not confirm its key; sending anyway, but it cannot read the message if it "
                        "remembers another key for %r, or has a new one itself", peer, self.addr)
        peers.unconfirmed.discard(peer)

    def _refusal_text(self, peer: str) -> str:
        return (f"{peer!r} remembers another key for {self.addr!r} and refuses its messages; "
                f"have it call forget({self.addr!r}), and keep your key between runs")

    def _check_accepted(self, peer: str) -> None:
        if peer in self._peers.refusing:
            raise ValueError(f"not sent: {self._refusal_text(peer)}")

    def _note_refusal(self, peer: str, key: str) -> None:
        peers = self._peers
        if key != self.public_key or (peer not in peers.keys and peer not in peers.asked):
            return  # it concerns an earlier run, or a stranger
        send_raises = peer in peers.asked and self._turn(peer).locked()
        if peer not in peers.refusing and not send_raises:
            log.warning("%s", self._refusal_text(peer))
        peers.refusing.add(peer)
        peers.unconfirmed.discard(peer)
        peers.asked.discard(peer)

    async def _fetch_key(self, connection: _Connection, peer: str) -> None:
        """Returns when the peer's key is known, or the relay has said that the peer is offline."""
        self._peers.offline.discard(peer)
        ask_at = time.monotonic()
        deadline = ask_at + self.timeout
        while peer not in self._peers.keys and peer not in self._peers.offline:
            self._check_accepted(peer)
            now = time.monotonic()
            if now >= deadline:
                self._peers.asked.discard(peer)
                raise TimeoutError(
                    f"not sent: {peer!r} did not answer with a key within {self.timeout:g} s; it must answer "
                    f"key announcements, and if it remembers another key for {self.addr!r}, forget that one")
            if now >= ask_at:
                ask_at = now + ANSWER_INTERVAL + 1
                await self._ask(connection, peer)
            else:
                await connection.wait(min(ask_at, deadline))
        self._peers.offline.discard(peer)

    async def _read(self, reader: asyncio.StreamReader, connection: _Connection) -> None:
        """Reads independently of run(), so that keys arrive while a handler waits in send()."""
        message: Message = {}
        try:
            while connection.error is None:
                message = await read_message(reader)
                await self._receive(connection, message)
                connection.notify()
        except asyncio.CancelledError:  # by close(), or by asyncio.run() when the program ends
            if connection.has_sent:
                with contextlib.suppress(Exception):
                    last = connection.read_refusals(reader, lambda message: self._receive(connection, message))
                    await asyncio.wait_for(last, BRIEF_WAIT)
            raise
        except Exception as error:  # reported to everyone who uses the connection
            reason = message.get("msg") or ("closed by the relay" if isinstance(error, EOFError) else str(error))
            connection.end(f"the connection was lost: {reason}" if connection.registered
                           else self._cannot_connect(reason))

    async def _receive(self, connection: _Connection, message: Message) -> None:
        if message["t"] == "registered":
            while connection.replies:
                await connection.write(connection.replies.popitem()[1])
            connection.registered = True
        elif message["t"] in ("error", "challenge") and not connection.registered:
            reason = message.get("msg", "it requires a proof of the key; use an addr without private_key")
            connection.end(f"the relay refused to register {self.addr!r}: {reason}")
        elif message["t"] != "deliver":
            if message["t"] == "queued" and message.get("to") in self._peers.asked:
                self._peers.offline.add(message["to"])
            await connection.events.put(message)
        else:
            try:
                await self._open(connection, message)
            except (CryptoError, ValueError, TypeError) as error:
                id = {"id": message["id"]} if message.get("ct") and "id" in message else {}
                await connection.events.put({"t": "unreadable", "from": message["from"], "text": str(error), **id})

    async def _open(self, connection: _Connection, message: Message) -> None:
        sender, pub = message["from"], message.get("pub")
        if not pub and not message.get("ct") and message.get("nonce"):
            if message["nonce"] == UNREADABLE and "id" in message:
                await connection.events.put({"t": "lost", "from": sender, "id": message["id"]})
            else:
                self._note_refusal(sender, message["nonce"])
            return
        is_announcement = pub and not message.get("ct")
        if self._peers.note_claim(sender, pub, live=connection.registered) and is_announcement:
            # A refusal names the refused key. It has no pub, or other clients would take it for an answer.
            await connection.reply({"t": "send", "to": sender, "pub": "", "nonce": pub, "ct": ""})
        key = self._peers.key_of(sender, pub)
        if is_announcement:
            Box(self._private, key)  # rejects weak keys
            self._pin(connection, sender, key)
            if self._peers.should_answer(sender):
                await connection.reply(self._envelope(sender))
            return
        plaintext = unseal(self._private, key, message.get("nonce", ""), message.get("ct", ""))
        self._pin(connection, sender, key)
        if self._peers.use_nonce(key, message["nonce"]):
            self._peers.answered.pop(sender, None)  # another announcement means that it has restarted
            await connection.events.put({**message, "plaintext": plaintext})

    async def _dispatch(self, connection: _Connection, event: Message) -> None:
        is_message = event["t"] == "deliver"
        result = self.on_message(event["from"], event["plaintext"]) if is_message else self.on_event(event)
        if inspect.isawaitable(result):
            await result
        if event["t"] in ("deliver", "unreadable") and "id" in event:
            answer = {"t": "ack"} if is_message else {"t": "send", "pub": "", "nonce": UNREADABLE, "ct": ""}
            with contextlib.suppress(RelayError):  # run() reports it after the remaining events
                await connection.write({**answer, "to": event["from"], "id": event["id"]})
