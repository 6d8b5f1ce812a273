#!/usr/bin/env python3
"""Pays orders from a Keyless wallet over JSON-RPC, each at most once.

An order is stored before the node hears of it, and its ID makes the payment's idempotency key. So whenever the
service does not know what became of a call, after a crash or a lost answer, it simply makes the call again.

An order is `new`, then `sent` to the node or `waiting` for approval there, and in the end `paid` or `failed`.
node/docs/building-on-keyless.md describes the commands. Needs Python 3.11 and no packages.
"""

from __future__ import annotations

import argparse
import base64
import http.client
import json
import logging
import re
import sqlite3
import sys
import time
from dataclasses import asdict, dataclass, replace
from decimal import Decimal
from pathlib import Path
from typing import Any, Literal
from urllib.parse import urlsplit

# All programs that pay from a wallet share its idempotency keys, so give each its own prefix. Never change it: an
# order that is sent again under another key is paid again.
KEY_PREFIX = "order:"
POLL_SECONDS = 1
RPC_TIMEOUT_SECONDS = 30
# Bitcoin Core's codes for a bad amount, address and parameter. The same call would always fail.
INVALID_ORDER_CODES = {-3, -5, -8}

log = logging.getLogger("payments")


class InputError(Exception):
    """A command that the service refuses."""


class NoAnswer(Exception):
    """The call may or may not have taken effect."""


class RpcError(Exception):
    """The node has answered with an error."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(message)
        self.code = code


class Node:
    """The JSON-RPC interface of one member's wallet."""

    def __init__(self, url: str, credentials: Path) -> None:
        self.url = urlsplit(url)
        self.credentials = credentials
        if not re.fullmatch(r"http://[^/@\s]+:[0-9]{1,5}(/\S*)?", url):
            raise InputError("the URL must have the form http://127.0.0.1:8332/wallet/NAME")

    def call(self, method: str, **params: object) -> Any:
        # The node writes a new cookie at every start, so the file is read for each call.
        try:
            login = base64.b64encode(self.credentials.read_bytes().strip()).decode()
        except OSError as error:
            raise NoAnswer(f"cannot read the credentials: {error}. Is the node running?") from error
        request = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params})
        connection = http.client.HTTPConnection(self.url.netloc, timeout=RPC_TIMEOUT_SECONDS)
        try:
            connection.request("POST", self.url.path or "/", request, {"Authorization": f"Basic {login}"})
            response = connection.getresponse()
            if response.status in (401, 403):
                raise NoAnswer(f"the node refuses {method}. Check {self.credentials}, and that its user is a payer")
            if response.status != 200:
                raise NoAnswer(f"the node answered {method} with HTTP {response.status} {response.reason}")
            answer = json.loads(response.read(), parse_float=Decimal)
        except (OSError, ValueError, http.client.HTTPException) as error:
            raise NoAnswer(f"no answer to {method} from {self.url.netloc}: {error}") from error
        finally:
            connection.close()
        if answer.get("error"):
            raise RpcError(answer["error"]["code"], answer["error"]["message"])
        return answer["result"]


@dataclass(frozen=True)
class Order:
    id: str
    address: str
    # BTC with eight decimals. The node takes amounts as strings, so no float ever holds one.
    amount: str
    state: Literal["new", "sent", "waiting", "paid", "failed"] = "new"
    session: str | None = None
    txid: str | None = None
    error: str | None = None


class Orders:
    """The orders in an SQLite file. Each change is on disk when its method returns."""

    def __init__(self, path: Path) -> None:
        self.db = sqlite3.connect(path, isolation_level=None)
        self.db.execute("PRAGMA synchronous = EXTRA")
        self.db.execute(
            "CREATE TABLE IF NOT EXISTS orders (id TEXT PRIMARY KEY, address TEXT NOT NULL, amount TEXT NOT NULL,"
            " state TEXT NOT NULL DEFAULT 'new', session TEXT, txid TEXT, error TEXT)"
        )

    def get(self, order_id: str) -> Order:
        row = self.db.execute("SELECT * FROM orders WHERE id = ?", (order_id,)).fetchone()
        if row is None:
            raise InputError(f"there is no order {order_id}. The command list shows all orders")
        return Order(*row)

    def all(self) -> list[Order]:
        return [Order(*row) for row in self.db.execute("SELECT * FROM orders ORDER BY rowid")]

    def unfinished(self) -> list[Order]:
        rows = self.db.execute("SELECT * FROM orders WHERE state NOT IN ('paid', 'failed') ORDER BY rowid")
        return [Order(*row) for row in rows]

    def add(self, order_id: str, address: str, amount: str) -> Order:
        """Stores an order, or returns the stored one if this repeats it."""
        if not re.fullmatch(r"[!-~]{1,200}", order_id):
            raise InputError("an order's ID must have 1 to 200 ASCII characters, without spaces")
        if not re.fullmatch(r"[0-9]{1,8}(\.[0-9]{1,8})?", amount) or Decimal(amount) == 0:
            raise InputError(f"the amount {amount} is invalid. Give BTC above 0 with at most 8 decimals, such as 0.25")
        amount = f"{Decimal(amount):.8f}"
        self.db.execute(
            "INSERT OR IGNORE INTO orders (id, address, amount) VALUES (?, ?, ?)", (order_id, address, amount)
        )
        order = self.get(order_id)
        if (order.address, order.amount) != (address, amount):
            raise InputError(f"order {order_id} already pays {order.amount} BTC to {order.address}. Use another ID")
        return order

    def update(self, old: Order, new: Order) -> None:
        """Stores `new`, unless another process has changed the order since `old` was read."""
        if new == old:
            return
        changed = self.db.execute(
            "UPDATE orders SET state = ?, session = ?, txid = ?, error = ? WHERE id = ? AND state = ? AND session IS ?",
            (new.state, new.session, new.txid, new.error, old.id, old.state, old.session),
        )
        if changed.rowcount:
            log.info("%s: %s %s", new.id, new.state, new.txid or new.error or new.session or "")

    def retry(self, order_id: str) -> Order:
        """Queues a failed order again. It keeps its key, because the failed attempt may still have paid."""
        order = self.get(order_id)
        if order.state != "failed":
            raise InputError(f"order {order_id} is {order.state}. Only a failed order can be retried")
        self.update(order, Order(order.id, order.address, order.amount))
        return self.get(order_id)


def send(node: Node, order: Order) -> Order:
    """Asks for the payment. With wait=false the node answers at once, and operators have a day to approve."""
    try:
        result = node.call(
            "sendtoaddress",
            address=order.address,
            amount=order.amount,
            comment=order.id,
            idempotency_key=KEY_PREFIX + order.id,
            wait=False,
        )
    except RpcError as error:
        if error.code in INVALID_ORDER_CODES:
            return replace(order, state="failed", error=str(error))
        # The node is locked or busy, for example. The next pass tries again.
        return replace(order, error=str(error))
    return replace(order, state="sent", session=result["session"], error=None)


def follow(order: Order, session: dict[str, Any] | None, awaiting_approval: set[str]) -> Order:
    """Returns the order as its session in listsigningsessions shows it."""
    if session is None:
        # The node lists only recent sessions, and only its own. Sending again finds the payment by its key.
        return replace(order, state="new", session=None)
    if session["state"] == "done":
        return replace(order, state="paid", txid=session["txid"])
    if session["state"] == "failed":
        # A person decides on a retry. An automatic one could ask operators again for a payment that they rejected.
        return replace(order, state="failed", error=session["error"])
    # A session has no txid between two attempts, so an order that has begun to wait keeps that state.
    return replace(order, state="waiting") if session["txid"] in awaiting_approval else order


def advance(node: Node, orders: Orders) -> None:
    """Takes every unfinished order one step further. It is safe to interrupt this at any point."""
    # Orders are read first, so that the node's list is newer than every session that they name.
    unfinished = orders.unfinished()
    if not unfinished:
        return
    sessions = {session["id"]: session for session in node.call("listsigningsessions")}
    requests = node.call("listpaymentrequests", count=1000)
    awaiting_approval = {request["txid"] for request in requests if request["state"] == "waiting"}
    for order in unfinished:
        if order.state == "new":
            orders.update(order, send(node, order))
        else:
            orders.update(order, follow(order, sessions.get(order.session), awaiting_approval))


def run(node: Node, orders: Orders) -> None:
    while True:
        try:
            advance(node, orders)
        except (NoAnswer, RpcError) as error:
            log.warning("will try again: %s", error)
        time.sleep(POLL_SECONDS)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description="Pays orders from a Keyless wallet, each at most once.")
    parser.add_argument("--db", type=Path, default=Path("orders.db"), help="the orders' file (default: orders.db)")
    commands = parser.add_subparsers(dest="command", required=True)
    add = commands.add_parser("add", help="take an order; repeating it changes nothing")
    add.add_argument("id", help="your own unique name for the order, such as an invoice number")
    add.add_argument("address")
    add.add_argument("amount", help="in BTC")
    commands.add_parser("list", help="print all orders, one JSON object a line")
    commands.add_parser("retry", help="queue a failed order again").add_argument("id")
    pay = commands.add_parser("run", help="pay the orders, and keep watching for new ones")
    pay.add_argument("url", help="a member's wallet, such as http://127.0.0.1:8332/wallet/vault")
    pay.add_argument("credentials", type=Path, help="the node's .cookie, or a file with USER:PASSWORD")
    pay.add_argument("--once", action="store_true", help="take each order one step further, and exit")
    return parser.parse_args()


def main() -> None:
    args = parse_arguments()
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    try:
        orders = Orders(args.db)
        if args.command == "add":
            print(json.dumps(asdict(orders.add(args.id, args.address, args.amount))))
        elif args.command == "retry":
            print(json.dumps(asdict(orders.retry(args.id))))
        elif args.command == "list":
            for order in orders.all():
                print(json.dumps(asdict(order)))
        elif args.once:
            advance(Node(args.url, args.credentials), orders)
        else:
            run(Node(args.url, args.credentials), orders)
    except (InputError, NoAnswer, RpcError) as error:
        sys.exit(f"error: {error}")
    except sqlite3.Error as error:
        sys.exit(f"error: cannot use {args.db}: {error}. Check --db and the disk")
    except KeyboardInterrupt:
        sys.exit(130)


if __name__ == "__main__":
    main()
