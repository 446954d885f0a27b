"""Python's locks at the same work as bench/src/work.rs: peer.py WHO WORK URL NAME COUNT HOLD_US."""

import base64
import json
import sys
import time
from urllib.parse import urlsplit

import redis

who, work, url, name, count, hold_us = sys.argv[1:]
count, hold = int(count), int(hold_us) / 1e6
now = time.monotonic_ns
LEASE = 10


def advisory_lock(address):
    import psycopg

    connection = psycopg.connect(
        host=address.hostname, port=address.port, user="postgres", autocommit=True, prepare_threshold=None
    )
    return (
        lambda: connection.execute("SELECT pg_advisory_lock(1)"),
        lambda: connection.execute("SELECT pg_advisory_unlock(1)"),
    )


def etcd_lock(address):
    """etcd's lock service, which queues its waiters. The client's own Lock class only tries once."""
    import etcd3gw

    client = etcd3gw.client(host=address.hostname, port=address.port, api_path="/v3/")
    client.session.trust_env = False
    # Nothing renews the lease, so it has to outlast the run.
    request = {"name": base64.b64encode(name.encode()).decode(), "lease": client.lease(600).id}
    keys = []
    return (
        lambda: keys.append(client.post(client.get_url("/lock/lock"), json=request)["key"]),
        lambda: client.post(client.get_url("/lock/unlock"), json={"key": keys.pop()}),
    )


def make():
    """A lock on a connection that is there already, as acquire and release."""
    if who == "PostgreSQL":
        return advisory_lock(urlsplit(url))
    if who == "etcd":
        return etcd_lock(urlsplit(url))
    client = redis.Redis.from_url(url, socket_timeout=None)
    client.ping()
    if who == "portalocker":
        import portalocker

        lock = portalocker.RedisLock(name, connection=client, timeout=60)
    elif who == "redis-py":
        lock = client.lock(name, timeout=LEASE)
    elif who == "python-redis-lock":
        import redis_lock

        lock = redis_lock.Lock(client, name, expire=LEASE)
    return lock.acquire, lock.release


def pairs():
    acquire, release = make()
    for _ in range(2 if who == "portalocker" else 20):
        acquire()
        release()
    spans = []
    for _ in range(count):
        begin = now()
        acquire()
        acquired = now()
        release()
        spans.append([acquired - begin, now() - begin])
    return spans


def contend():
    acquire, release = make()
    print("ready", flush=True)
    sys.stdin.readline()
    stays = []
    for _ in range(count):
        asked = now()
        acquire()
        enter = now()
        if hold >= 1:
            print(json.dumps(enter), flush=True)
        if hold:
            time.sleep(hold)
        leave = now()
        release()
        stays.append([enter, leave, asked])
    return stays


def obey() -> None:
    acquire, release = make()
    print("ready", flush=True)
    while sys.stdin.readline():
        acquire()
        print(now(), flush=True)
        sys.stdin.readline()
        leave = now()
        release()
        print(leave, flush=True)


print(json.dumps({"pair": pairs, "contend": contend, "obey": obey}[work]()), flush=True)
