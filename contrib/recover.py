#!/usr/bin/env python3
"""Turns t Keyless backups into a request for bitcoind's importdescriptors.

    recover.py OUT BACKUP...
    recover.py OUT FOLDER...

A second reader of node/docs/reference/backup-format.md, for the day when keyless-recover does not run. It needs PyNaCl
(Debian: python3-nacl), and asks for passphrases. For a folder of encrypted backups it asks for the recovery key's words on one
line, and also needs python3-mnemonic. It is not constant-time: run it offline, and move the coins afterwards.
"""

import getpass
import hashlib
import hmac
import io
import json
import os
import re
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

from nacl import bindings
from nacl.bindings import crypto_aead_xchacha20poly1305_ietf_decrypt as decrypt
from nacl.exceptions import CryptoError
from nacl.public import PrivateKey, SealedBox
from nacl.pwhash import argon2id

P = 2**256 - 2**32 - 977
N = 0xFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFEBAAEDCE6AF48A03BBFD25E8CD0364141
G = bytes.fromhex("0279be667ef9dcbbac55a06295ce870b07029bfcdb2dce28d959f2815b16f81798")
BASE58 = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz"
EXTRA_ADDRESSES_PER_MEMBER = 20_000
T = TypeVar("T")
Point = tuple[int, int]


def sha256(data: bytes) -> bytes:
    return hashlib.sha256(data).digest()


def tagged_hash(tag: bytes, *parts: bytes) -> bytes:
    return sha256(2 * sha256(tag) + b"".join(len(part).to_bytes(8, "big") + part for part in parts))


def add(a: Point, b: Point) -> Point:
    slope = 3 * a[0] ** 2 * pow(2 * a[1], -1, P) if a == b else (b[1] - a[1]) * pow(b[0] - a[0], -1, P)
    x = (slope**2 - a[0] - b[0]) % P
    return x, (slope * (a[0] - x) - a[1]) % P


def public_key(secret: int, plus: bytes = b"") -> bytes:
    """secret * G, plus another compressed point if one is given."""

    def lift(key: bytes) -> Point:
        x = int.from_bytes(key[1:], "big")
        y = pow(x**3 + 7, (P + 1) // 4, P)
        return x, y if y % 2 == key[0] % 2 else P - y

    point = generator = lift(G)
    for bit in bin(secret)[3:]:
        point = add(point, point)
        point = add(point, generator) if bit == "1" else point
    point = add(point, lift(plus)) if plus else point
    return bytes([2 + point[1] % 2]) + point[0].to_bytes(32, "big")


def base58check(data: bytes) -> str:
    number, text = int.from_bytes(data + sha256(sha256(data))[:4], "big"), ""
    while number:
        number, digit = divmod(number, 58)
        text = BASE58[digit] + text
    return text


def with_checksum(descriptor: str) -> str:
    """BIP380's checksum."""
    alphabet = "0123456789()[],'/*abcdefgh@:$%{}IJKLMNOPQRSTUVWXYZ&+-.;<=>?!^_|~ijklmnopqrstuvwxyzABCDEFGH`#\"\\ "
    codes, symbols, state = [alphabet.index(letter) for letter in descriptor], [], 1
    for group in (codes[at : at + 3] for at in range(0, len(codes), 3)):
        symbols += [code % 32 for code in group] + [sum(code // 32 * 3**at for at, code in enumerate(group[::-1]))]
    for symbol in symbols + [0] * 8:
        top, state = state >> 35, state % 2**35 * 32 + symbol
        for at, term in enumerate([0xF5DEE51989, 0xA9FDCA3312, 0x1BAB10E32D, 0x3706B1677A, 0x644D626FFD]):
            state ^= term * (top >> at & 1)
    return descriptor + "#" + "".join("qpzry9x8gf2tvdw0s3jn54khce6mua7l"[(state ^ 1) >> at & 31] for at in range(35, -1, -5))


class Postcard(io.BytesIO):
    def number(self) -> int:
        byte = self.read(1)[0]
        return byte if byte < 128 else byte - 128 + 128 * self.number()

    def blob(self) -> bytes:
        return self.read(self.number())

    def each(self, item: Callable[[], T]) -> list[T]:
        return [item() for _ in range(self.number())]

    def fixed(self, size: int) -> list[bytes]:
        return self.each(lambda: self.read(size))


@dataclass
class Member:
    public: bytes  # the row active/public without its signatures: the same for all members of an epoch
    is_main: bool
    threshold: int
    roots: list[tuple[bytes, bytes]]  # public key and chain code
    records: list[bytes]
    birth_time: int
    leased: int
    index: int
    shares: dict[bytes, int]  # by public key: the two roots, then the imported keys
    extra_addresses: int
    ledger: dict[bytes, bytes]  # family 2
    leaf: str  # the fallback's miniscript, with {branch} left open; empty without a fallback


def read_leaf(path: str, wallet: bytes, rows: dict[int, dict[bytes, bytes]]) -> str:
    row = Postcard(rows[1].get(b"active/fallback", b""))
    if not row.getvalue() and rows[0][b"format"] != b"keyless-wallet-6":
        return ""
    if tagged_hash(b"keyless/wallet/fallback/v1", row.getvalue()) != wallet:
        sys.exit(f"{path}: its fallback terms are not those of the wallet")
    _base_id, blocks, threshold = row.read(32), row.number(), row.number()
    keys = [key.decode() + "/{branch}/*" for key in row.each(row.blob)]
    signers = f"pk({keys[0]})" if len(keys) == 1 else f"multi_a({threshold},{','.join(keys)})"
    return f"and_v(v:{signers},older({blocks}))"


def ask_secret(question: str) -> str:
    try:
        return getpass.getpass(question) if sys.stdin.isatty() else input()
    except EOFError:
        return ""


class StaysSealed(Exception):
    """A share's passphrase is wrong, or was not given."""


def read_imports(row: Postcard) -> tuple[dict[bytes, list[bytes]], list[bytes]]:
    """The end of the row active/public, from its signatures on: each imported key's public shares, and the records."""
    row.fixed(65), row.fixed(96)
    if row.tell() == len(row.getvalue()):
        return {}, []
    return dict(row.each(lambda: (row.read(33), row.fixed(33)))), row.each(row.blob)


def read_member(path: str, files: dict[bytes, bytes], rows: dict[int, dict[bytes, bytes]], unsealed: dict[bytes, bytes]) -> Member:
    """`unsealed` has the plaintext of a share by its member, if an encrypted backup has given that."""
    row = Postcard(rows[1][b"active/public"])
    wallet, epoch, network, threshold = row.read(32), row.number(), row.number(), row.number()
    members, _absent, _left = row.fixed(32), row.blob(), row.fixed(32)
    roots = [(row.read(33), row.read(32)) for _ in range(2)]
    public_shares = {key: row.fixed(33) for key, _ in roots}
    row.read(32)
    public = row.getvalue()[: row.tell()]
    imported, records = read_imports(row)

    header, ciphertext = rows[1][b"active/share"][:57], rows[1][b"active/share"][57:]
    if unsealed:
        seal_key = bytes(32)
    elif header[4]:
        typed = ask_secret(f"Passphrase of {path}: ")
        memory, passes = int.from_bytes(header[5:9], "big"), int.from_bytes(header[9:13], "big")
        seal_key = argon2id.kdf(32, typed.encode(), header[17:33], passes, 1024 * memory)
    else:
        seal_key = files[b"seal.key"]
    for position, member in enumerate(members):
        try:
            context = tagged_hash(b"keyless/seal/v1", header, wallet, member, b"share/%d" % epoch)
            plain = unsealed.get(member) or decrypt(ciphertext, context, header[33:], seal_key)
        except CryptoError:
            continue
        end, shares = len(plain) - 32 * len(imported), {}
        for at, (key, points) in zip([39, end - 99, *range(end, len(plain), 32)], (public_shares | imported).items()):
            shares[key] = int.from_bytes(plain[at : at + 32], "big")
            if public_key(shares[key]) != points[position]:
                sys.exit(f"{path}: the share does not fit its public keys")
        invitation = Postcard(rows[8][b"invitation"])
        invitation.number(), invitation.blob(), invitation.read(4), invitation.blob(), invitation.read(1)
        invitation.fixed(32), invitation.read(1)
        leased = max([0] + [int.from_bytes(end, "big") for key, end in rows[8].items() if key.startswith(b"mark/")])
        birth_time, extra = invitation.number(), EXTRA_ADDRESSES_PER_MEMBER * min(len(members), 8)
        index, leaf = position + 1, read_leaf(path, wallet, rows)
        return Member(public, network == 0, threshold, roots, records, birth_time, leased, index, shares, extra, rows[2], leaf)
    raise StaysSealed(f"{path}: the share does not open. Is the passphrase right?")


def read_parts(path: str, data: bytes) -> list[tuple[bytes, dict[bytes, bytes], dict[int, dict[bytes, bytes]]]]:
    if data[:8] not in (b"KLBACK01", b"KLBACK02") or sha256(data[40:]) != data[8:40]:
        sys.exit(f"{path}: this is no Keyless backup, or a damaged one")
    body = Postcard(data[40:])

    def pairs() -> dict[bytes, bytes]:
        return dict(body.each(lambda: (body.blob(), body.blob())))

    parts = body.each(lambda: (body.blob(), pairs(), dict(body.each(lambda: (body.number(), pairs())))))
    if not all(re.fullmatch(b"keyless-wallet-[3-6]", rows[0][b"format"]) for _, _, rows in parts):
        sys.exit(f"{path}: a newer Keyless wrote it. Use the recover.py of that release")
    if b"active/public" not in parts[0][2][1]:
        sys.exit(f"{path}: it holds no key share")
    return parts


def read_backup(path: str, data: bytes, unsealed: dict[bytes, bytes]) -> list[Member]:
    parts = read_parts(path, data)
    return [read_member(path, files, rows, unsealed if len(parts) == 1 else {}) for _, files, rows in parts]


@dataclass
class Encrypted:
    path: Path
    stream_key: bytes
    stream_start: int
    wallet: bytes
    name: str
    member: bytes
    epoch: int
    statement: bytes
    threshold: int
    created: int
    share: bytes


def fingerprint(key: PrivateKey) -> bytes:
    return sha256(bytes(key.public_key))[:8]


def key_of_words(text: str, wanted: set[bytes]) -> "PrivateKey | None":
    """The wanted key that differs from the words in at most one. A question mark stands for an illegible word."""
    try:
        from mnemonic import Mnemonic
    except ImportError:
        sys.exit("the words need BIP39's word list. Install python3-mnemonic, or run: pip install mnemonic")
    index_of = {word[:4]: index for index, word in enumerate(Mnemonic("english").wordlist)}
    typed = [index_of.get(word[:4], 0) for word in re.findall("[a-z?]+", text.lower())]
    if len(typed) not in (23, 24):
        return None

    for position in range(24):
        others = typed[:position] + [0] + typed[position + len(typed) - 23 :]
        known = sum(index << 11 * (23 - at) for at, index in enumerate(others))
        for index in range(2048):
            bits = (known | index << 11 * (23 - position)).to_bytes(33, "big")
            if sha256(bits[:32])[0] == bits[32] and fingerprint(PrivateKey(bits[:32])) in wanted:
                return PrivateKey(bits[:32])
    return None


def ask_keys(folders: dict[str, dict[Path, bytes]]) -> dict[bytes, PrivateKey]:
    """Asks for one key of each folder, and then for the further keys of shared folders and of replaced words."""
    wanted = {key for files in folders.values() for key in files.values()}
    questions = [(folder, set(files.values())) for folder, files in folders.items() if files]
    questions += [(folder, {key}) for folder, among in questions for key in sorted(among) if len(among) > 1]
    keys: dict[bytes, PrivateKey] = {}
    for folder, among in questions:
        names = " or ".join(key.hex(" ", 2) for key in sorted(among))
        while not among & keys.keys() and (text := ask_secret(f"The 24 words for {folder}, key {names} (Enter skips): ")):
            key = key_of_words(text, wanted)
            if key is None:
                sys.exit(f"{folder}: these words open no backup there. Compare them with the paper of that folder's operator")
            keys[fingerprint(key)] = key
    return keys


def open_encrypted(path: Path, key: PrivateKey) -> Encrypted:
    with path.open("rb") as file:
        file.seek(16)
        box = Postcard(SealedBox(key).decrypt(file.read(int.from_bytes(file.read(4), "big"))))
        stream_start = file.tell()
    stream_key, wallet, name, member = box.read(32), box.read(32), box.blob().decode(), box.read(32)
    _member_name = box.number() and box.blob()
    epoch, statement, threshold, created = box.number(), box.read(32), box.number(), box.number()
    _cosigners, share = box.each(box.blob), box.blob() if box.number() else b""
    return Encrypted(path, stream_key, stream_start, wallet, name, member, epoch, statement, threshold, created, share)


def decrypt_stream(backup: Encrypted) -> bytes:
    state, messages, tag = bindings.crypto_secretstream_xchacha20poly1305_state(), [], 0
    with backup.path.open("rb") as file:
        file.seek(backup.stream_start)
        bindings.crypto_secretstream_xchacha20poly1305_init_pull(state, file.read(24), backup.stream_key)
        while tag != bindings.crypto_secretstream_xchacha20poly1305_TAG_FINAL:
            message, tag = bindings.crypto_secretstream_xchacha20poly1305_pull(state, file.read(65_536 + 17))
            messages.append(message)
    return b"".join(messages)


def list_folder(folder: str) -> dict[Path, bytes]:
    """The encrypted backups, each with the fingerprint of its recovery key."""
    files = {}
    for path in sorted(filter(Path.is_file, Path(folder).glob("[!.]*.[eE][nN][cC]"))):
        with path.open("rb") as file:
            start = file.read(16)
        if len(start) == 16 and start.startswith(b"KLCRYPT1"):
            files[path] = start[8:]
        else:
            print(f"{path} is left out, because it is damaged or of a newer Keyless", file=sys.stderr)
    return files


def open_folders(paths: list[str]) -> list[Encrypted]:
    """The backups whose box the words open, the newest first."""
    folders = {folder: list_folder(folder) for folder in paths}
    keys = ask_keys(folders)
    backups = []
    for path, key in (entry for files in folders.values() for entry in files.items()):
        try:
            backups.append(open_encrypted(path, keys[key]))
        except (CryptoError, KeyError):
            print(f"{path} is left out, because it is damaged or another key's", file=sys.stderr)
    return sorted(backups, key=lambda backup: (backup.epoch, backup.created), reverse=True)


def first_intact(backups: list[Encrypted]) -> bytes:
    for backup in backups:
        try:
            return decrypt_stream(backup)
        except CryptoError:
            print(f"{backup.path} is damaged, so only its share is used", file=sys.stderr)
    return b""


def read_sharing(backups: list[Encrypted]) -> list[Member]:
    """The members of one epoch, or none if they are too few. Asks only for the passphrases that it needs."""
    threshold = backups[0].threshold
    shares = {backup.member: backup.share for backup in backups if backup.share}
    holders = sorted({backup.member for backup in backups}, key=lambda member: member not in shares)
    contents = {member: first_intact([backup for backup in backups if backup.member == member]) for member in holders}
    # Any member's file has the public data that goes with the share from a damaged file's box.
    spare = max(contents.values(), key=len)

    members: list[Member] = []
    for member in holders:
        path = next(str(backup.path) for backup in backups if backup.member == member)
        try:
            if member in shares and spare:
                members += read_backup(path, contents[member] or spare, {member: shares[member]})
            elif contents[member] and len(members) < threshold <= len(holders):
                members += read_backup(path, contents[member], {})
        except StaysSealed as error:
            print(error, file=sys.stderr)
    return members if len(members) >= threshold else []


def later_imports(backups: list[Encrypted], members: list[Member]) -> list[str]:
    """The descriptors that the wallet's newest backup has, and the recovered epoch lacks."""
    row = Postcard(read_parts(str(backups[0].path), first_intact(backups))[0][2][1][b"active/public"])
    row.read(32), row.number(), row.number(), row.number(), row.fixed(32), row.blob(), row.fixed(32)
    row.read(2 * 65), row.fixed(33), row.fixed(33), row.read(32)
    imported, records = read_imports(row)
    if imported.keys() <= members[0].shares.keys():
        return []
    return [Postcard(record[1:]).blob().decode() for record in records if record not in members[0].records]


def read_folders(folders: list[str]) -> tuple[list[tuple[str, list[Member]]], list[str]]:
    """Each wallet's name and the members of its latest epoch that can be recovered, if any. Also names the keys left out."""
    everything = open_folders(folders)
    named, left_out = [], []
    for wallet in dict.fromkeys(backup.wallet for backup in everything):
        backups = [backup for backup in everything if backup.wallet == wallet]
        statements = dict.fromkeys(backup.statement for backup in backups)
        sharings = (read_sharing([backup for backup in backups if backup.statement == statement]) for statement in statements)
        members: list[Member] = next(filter(None, sharings), [])
        named.append((backups[0].name, members))

        if members and (descriptors := later_imports(backups, members)):
            current = {backup.member for backup in backups if backup.statement == backups[0].statement and backup.share}
            behind = sorted({str(backup.path.parent) for backup in backups if backup.member not in current})
            left_out.append(f"The export lacks the imported keys {descriptors}: {behind} has no usable backup of epoch "
                            f"{backups[0].epoch}. Add a newer copy or another folder, or use the keys' originals.")
    return named, left_out


def read_files(paths: list[str]) -> list[Member]:
    read = [(path, member) for path in paths for member in read_backup(path, Path(path).read_bytes(), {})]
    for path, member in read:
        if member.public != read[0][1].public:
            sys.exit(f"{path}: it is of another wallet or epoch than {paths[0]}")
    return [member for _, member in read]


def interpolate(key: bytes, shares: dict[int, int]) -> int:
    secret = 0
    for index, term in shares.items():
        for other in shares.keys() - {index}:
            term = term * other * pow(other - index, -1, N) % N
        secret = (secret + term) % N
    return secret if public_key(secret) == key else sys.exit("the shares do not give the wallet's key")


def ledger_rows(members: list[Member], pattern: bytes) -> list[Postcard]:
    return [Postcard(row) for member in members for key, row in member.ledger.items() if re.fullmatch(pattern, key, re.DOTALL)]


def latest_imports(members: list[Member]) -> dict[str, list[tuple[int, int, int]]]:
    """Each imported descriptor's timestamp, first index and end, in every backup."""
    found: dict[str, list[tuple[int, int, int]]] = {}
    for row in ledger_rows(members, b"descriptor/.*"):
        descriptor, _kind, _scripts = row.blob().decode().split("#")[0], row.number(), row.each(row.blob)
        timestamp, _is_ranged = row.number(), row.number()
        found.setdefault(descriptor, []).append((timestamp, row.number(), row.number()))
    return found


def scan_start(members: list[Member]) -> int:
    """The wallet's creation, or the time of a key or transaction that bitcoind's two hours before it do not reach."""
    created = members[0].birth_time
    rows = [row.getvalue() for row in ledger_rows(members, b"wallet")]
    times = [Postcard(row[len(row[:-2].rstrip(bytes(range(128, 256)))) :]).number() for row in rows]
    return min((time for time in times if time < created - 7200), default=created)


def requests(members: list[Member], secrets: dict[bytes, int]) -> list[dict[str, object]]:
    wallet, leased, latest = members[0], max(member.leased for member in members), latest_imports(members)

    def xprv(key: bytes, chain_code: bytes) -> str:
        version = bytes.fromhex("0488ade4" if wallet.is_main else "04358394")
        return base58check(version + bytes(9) + chain_code + secrets[key].to_bytes(33, "big"))

    def wif(key: bytes, suffix: bytes = b"\1") -> str:
        return base58check((b"\x80" if wallet.is_main else b"\xef") + secrets[key].to_bytes(32, "big") + suffix)

    def private(found: re.Match[str]) -> str:
        """The private form of a key expression, if the wallet has its key."""
        text, *steps = found[0].split("/")
        if re.fullmatch("[0-9a-f]+", text):
            raw = bytes.fromhex(text)
            keys = [key for key in secrets if key[1:] == (raw if len(raw) == 32 else raw[1:33])]
            return wif(keys[0], b"" if len(raw) == 65 else b"\1") if keys else found[0]
        xpub = sum(BASE58.index(digit) * 58**at for at, digit in enumerate(text[::-1])).to_bytes(82, "big")
        chain_code, key = xpub[13:45], xpub[45:78]
        while steps and steps[0].isdigit():
            digest = hmac.digest(chain_code, key + int(steps.pop(0)).to_bytes(4, "big"), "sha512")
            chain_code, key = digest[32:], public_key(int.from_bytes(digest[:32], "big"), key)
        return "/".join([xprv(key, chain_code), *steps]) if key in secrets else found[0]

    def request(descriptor: str, timestamp: int, end: int, start: int = 0) -> dict[str, object]:
        last = min(end + wallet.extra_addresses, start + 999_999, 2**31 - 1)
        ranged: dict[str, object] = {"range": [start, last]} if "*" in descriptor else {}
        return {"desc": with_checksum(descriptor), "timestamp": timestamp} | ranged

    result = []
    forms = {86: f"tr(%s,{wallet.leaf})"} if wallet.leaf else {44: "pkh(%s)", 49: "sh(wpkh(%s))", 84: "wpkh(%s)", 86: "tr(%s)"}
    for purpose, form in forms.items():
        account = f"{xprv(*wallet.roots[purpose == 86])}/{purpose}/{int(not wallet.is_main)}/0"
        for branch in range(2):
            use = {"active": True, "internal": branch == 1}
            result.append(request(form.format(branch=branch) % f"{account}/{branch}/*", scan_start(members), leased) | use)
    for record in map(Postcard, wallet.records):
        _version, descriptor = record.number(), record.blob().decode().split("#")[0]
        start, end = (record.number(), record.number()) if record.number() else (0, 0)
        timestamp, _flags = record.number(), record.read(2)
        times, starts, ends = zip((timestamp, start, end), *latest.get(descriptor, []))
        timestamp, start, end = min(times), min(starts), max(ends)
        dealt = record.each(lambda: (record.read(33), record.read(32) if record.number() else b""))  # noqa: B023
        if re.search(r"\*[h']", descriptor):
            # The children of a hardened wildcard were dealt one by one.
            result += [request(f"{form}({wif(key)})", timestamp, 0) for key, _ in dealt for form in ("combo", "tr")]
        elif dealt:
            result.append(request(re.sub(r"\b[0-9a-f]{64,130}\b|\b[xt]pub[\w/*]+", private, descriptor), timestamp, end, start))
    return result


def reconstruct(backups: list[Member]) -> dict[bytes, int]:
    wallet, members = backups[0], {member.index: member for member in backups}
    if len(members) < wallet.threshold:
        sys.exit(f"the keys need the backups of {wallet.threshold} members, and these are of {len(members)}")
    return {key: interpolate(key, {index: member.shares[key] for index, member in members.items()}) for key in wallet.shares}


def main() -> None:
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    inputs = sys.argv[2:]
    named, left_out = read_folders(inputs) if all(map(os.path.isdir, inputs)) else ([("", read_files(inputs))], [])
    wallets = [backups for _, backups in named if backups]
    if not wallets:
        sys.exit("no wallet has enough backups. Add another operator's folder")
    text = json.dumps([request for backups in wallets for request in requests(backups, reconstruct(backups))])
    with open(os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "w") as out:
        print(text, file=out)
    keypool = max(backups[0].extra_addresses for backups in wallets)
    print(f"Wrote the private keys to {sys.argv[1]}. Import them into a bitcoind with -keypool={keypool}.")
    for name, backups in named:
        if name and backups:
            print(f"Wallet {name!r}:")
        if balances := [[row.number() for _ in range(5)] for row in ledger_rows(backups, b"backup-balance")]:
            height, _time, *amounts = max(balances)
            print(f"Balance at the time of the backup (block {height}): {sum(amounts) / 1e8:.8f} BTC, pending and immature included.")
    print('Move the coins as the guide "If Keyless is gone" says. Destroy the file only when getbalances shows nothing left.')
    if missing := [name for name, backups in named if not backups]:
        left_out.append(f"The export lacks the wallets {missing}: too few folders have a backup of the same epoch. Add another folder.")
    if left_out:
        sys.exit("\n".join(left_out))


if __name__ == "__main__":
    try:
        main()
    except (OSError, StaysSealed) as error:
        sys.exit(str(error))
