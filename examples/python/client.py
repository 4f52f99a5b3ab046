#!/usr/bin/env python3
"""A command line for the json dialect of a sotto relay.

    python3 client.py --relay 127.0.0.1:7700 --address alice --to bob --text hello

sends a message to bob and prints what alice receives until nothing arrives for a
while. It requires secure_relay_client.py in the same directory.
"""

import argparse
import asyncio
import logging
import os
import secrets
import ssl
import sys
import time

from secure_relay_client import Message, SecureRelayClient


class Printer(SecureRelayClient):
    """Prints one line for each event, except for receipts of anything but this run's message."""

    last_event = 0.0
    message_id = secrets.token_hex(8)
    is_lost = False

    def on_message(self, sender: str, plaintext: bytes) -> None:
        self.on_event({"t": "deliver", "from": sender, "text": plaintext.decode(errors="replace")})

    def on_event(self, event: Message) -> None:
        self.last_event = time.monotonic()
        is_ours = event.get("id") == self.message_id
        self.is_lost |= is_ours and event["t"] == "lost"
        if is_ours or event["t"] not in ("queued", "ack"):
            detail = event.get("text", event.get("msg", event.get("id", "")))
            print(event["t"], event.get("from", event.get("to", "")), detail, flush=True)

    async def run_until_idle(self, seconds: float) -> None:
        self.last_event = time.monotonic()
        connection, running = self._current(), asyncio.create_task(self.run())
        while not running.done():
            left = self.last_event + seconds - time.monotonic()
            if left <= 0 and connection.events.empty() and not connection.dispatching:
                break
            await asyncio.wait([running], timeout=max(left, 0.01))
        await self.close()
        await running

    def check_sent(self, to: str) -> None:
        if self.is_lost:
            raise ValueError(f"{to!r} could not read the message, because one of you has a new key; "
                             "whoever remembers the old one must use --forget")
        if self._held.pop(to, None):  # or it would be reported again at the exit
            self._check_accepted(to)
            raise TimeoutError(f"not sent: {to!r} has not been online to give its key; raise --wait")

    def _report_held(self, peer: str) -> None:
        """Leaves the report to check_sent, since the peer may still come."""

    def _report_unsent(self) -> None:
        """Leaves the report to check_sent."""

    def _report_unhandled(self, events: "asyncio.Queue[Message | None]") -> None:
        """Prints what has arrived while the connection was closing."""
        while not events.empty():
            event = events.get_nowait()
            if event and event["t"] == "deliver":
                self.on_message(event["from"], event["plaintext"])
            elif event:
                self.on_event(event)


async def talk(options: argparse.Namespace) -> None:
    host, _, port = options.relay.strip().rpartition(":")
    if not port.isdigit() or int(port) > 65535 or "/" in host:
        raise ValueError("--relay must be HOST:PORT, such as 127.0.0.1:7700")
    tls = ssl.create_default_context(cafile=options.ca) if options.ca else options.tls
    client = Printer(host.strip("[]"), int(port), options.address, tls=tls, token=os.environ.get("SOTTO_TOKEN"))
    if options.forget:
        client.forget(options.forget)
    await client.connect()
    try:
        print("registered", client.addr, client.public_key, flush=True)
        if options.to:
            await client.send(options.to, "hello" if options.text is None else options.text, id=client.message_id)
        await client.run_until_idle(options.wait)
        client.check_sent(options.to)
    finally:
        await client.close()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--relay", required=True, metavar="HOST:PORT")
    parser.add_argument("--address", help="default: derived from a new key")
    parser.add_argument("--to", help="the recipient of a message")
    parser.add_argument("--text", help="what to send to --to (default: hello)")
    parser.add_argument("--forget", metavar="ADDRESS", help="accept a new key from this peer")
    parser.add_argument("--wait", type=float, default=2, help="seconds to wait for more (default: 2)")
    parser.add_argument("--tls", action="store_true", default=None,
                        help="use TLS and verify the relay's certificate (the default for port 8443)")
    parser.add_argument("--no-tls", dest="tls", action="store_false", default=None, help="use plain TCP on port 8443")
    parser.add_argument("--ca", metavar="FILE", help="use TLS and trust the certificates in this PEM file")
    options = parser.parse_args()
    if options.text is not None and not options.to:
        parser.error("--text requires --to")
    logging.basicConfig(format="client.py: %(message)s", level=logging.INFO)
    try:
        asyncio.run(talk(options))
    except (OSError, ValueError) as error:
        sys.exit(f"client.py: {error}")


if __name__ == "__main__":
    main()
