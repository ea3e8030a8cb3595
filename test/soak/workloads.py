"""The self-checking programs of the soak test. See docs/development/soak.md.

  workloads.py run WORKLOAD TAG    runs until SIGTERM or the end of the input
  workloads.py echo WORKLOAD TAG   the TCP peer of the workload "client" or "server"
  workloads.py dump sqlite TAG     prints the rows of the database

TAG is WORKLOAD-NUMBER. A workload writes one record to stdout for each turn, and finally "END COUNT". Lines
on stderr start with WRONG for wrong data, STALE for a file that was not rolled back, and RESET for a broken
connection.
"""
import ctypes, errno, hashlib, itertools, mmap, os, signal, sys, time

PAUSE_S = 0.2
EXIT_STATUS = 42
# The address of two 64-bit words: the job's number, and a count of its turns. copies.ts reads the words from
# outside the lab.
HEARTBEAT_ADDRESS = 0x1000000000
MAP_FIXED_NOREPLACE = 0x100000


def record(tag, index, is_long=False):
    digest = hashlib.md5(f'{tag}:{index}'.encode()).hexdigest()[:8]
    return f'{index} {digest * (1 + int(digest, 16) % 256 if is_long else 1)}\n'.encode()


def number_of(tag):
    return int(tag.split('-')[1])


def address_of(tag):
    return '127.0.0.1', 10000 + number_of(tag) % 20000


def when_disk_has_space(action):
    while True:
        try:
            return action()
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise
            time.sleep(PAUSE_S)


def write_all(fd, data):
    while data:
        data = data[when_disk_has_space(lambda: os.write(fd, data)):]


def fail(message):
    write_all(2, f'{message}\n'.encode())
    os._exit(99)


def run_pipe(tag):
    for index, line in enumerate(sys.stdin.buffer):
        if line != record(tag, index, True):
            fail(f'WRONG input record {index} is {line[:30]!r}')
        yield


def remove_old_files(tag):
    """A reboot of the home node does not undo the creation of a file, so the guide asks jobs to expect the file."""
    for name in os.listdir():
        if name.startswith(f'{tag}.'):
            os.unlink(name)


def run_append(tag):
    remove_old_files(tag)
    log, size = when_disk_has_space(lambda: os.open(f'{tag}.log', os.O_WRONLY | os.O_APPEND | os.O_CREAT)), 0
    for index in itertools.count():
        data = record(tag, index, True)
        write_all(log, data)
        os.fsync(log)
        size += len(data)
        if os.fstat(log).st_size != size:
            fail(f'WRONG after record {index} the log has {os.fstat(log).st_size} bytes, not {size}')
        yield


def run_rename(tag):
    for index in itertools.count():
        if index > 0:
            with open(f'{tag}.state', 'rb') as file:
                found = file.read()
            if found != record(tag, index - 1):
                is_record = any(found == record(tag, later) for later in range(index, index + 10000))
                fail(f'{"STALE" if is_record else "WRONG"} before record {index} the file has {found[:30]!r}')
        fd = when_disk_has_space(lambda: os.open(f'{tag}.new', os.O_WRONLY | os.O_CREAT | os.O_TRUNC))
        write_all(fd, record(tag, index))
        os.fsync(fd)
        os.close(fd)
        when_disk_has_space(lambda: os.rename(f'{tag}.new', f'{tag}.state'))
        yield


def run_sqlite(tag):
    import sqlite3
    remove_old_files(tag)
    db = sqlite3.connect(f'{tag}.db', isolation_level=None, timeout=60)
    accounts = ''.join(f'insert into account values({n}, 100);' for n in range(20))
    db.executescript('begin; create table account(id integer primary key, money);'
                     f'create table turn(id integer primary key, line); {accounts} commit')
    index = 0
    while True:
        try:
            db.execute('begin immediate')
            found = db.execute('select (select sum(money) from account), count(*) from turn').fetchone()
            if found != (2000, index):
                fail(f'WRONG (money, rows) is {found}, not {(2000, index)}')
            db.execute('update account set money = money - ? where id = ?', (index, index % 20))
            db.execute('insert into turn values(?, ?)', (index, record(tag, index, True)))
            db.execute('update account set money = money + ? where id = ?', (index, index * 7 % 19))
            db.execute('commit')
        except sqlite3.OperationalError as error:
            if 'full' not in str(error):
                raise
            db.rollback()
            time.sleep(PAUSE_S)
        except sqlite3.DatabaseError as error:
            fail(f'WRONG {error}')
        else:
            index += 1
            yield


def dump(_workload, tag):
    import sqlite3
    db = sqlite3.connect(f'{tag}.db', timeout=30)
    found = db.execute('pragma integrity_check').fetchone()
    found += db.execute('select sum(money) from account').fetchone()
    if found != ('ok', 2000):
        fail(f'(integrity, money) is {found}')
    write_all(1, b''.join(line for line, in db.execute('select line from turn order by id')))


def converse(tag, connect):
    """Sends records to an echo peer and compares the replies. Reconnects after an error."""
    while True:
        try:
            with connect() as connection, connection.makefile('rb') as replies:
                for index in itertools.count():
                    sent = record(tag, index, True) * 8
                    connection.sendall(sent)
                    received = replies.read(len(sent))
                    if not sent.startswith(received):
                        fail(f'WRONG the echo of record {index} is {received[:30]!r}')
                    if received != sent:
                        raise EOFError('end of stream')
                    yield
        except (OSError, EOFError) as error:
            write_all(2, f'RESET {error}\n'.encode())
            time.sleep(PAUSE_S)


def run_client(tag):
    import socket
    return converse(tag, lambda: socket.create_connection(address_of(tag)))


def run_server(tag):
    import socket
    listener = socket.create_server(address_of(tag))
    return converse(tag, lambda: listener.accept()[0])


def echo(workload, tag):
    import socket, threading

    def serve(connect):
        try:
            with connect() as connection:
                while data := connection.recv(65536):
                    connection.sendall(data)
        except OSError:
            pass  # the workload reports broken connections

    threading.Thread(target=lambda: (os.read(0, 1), os._exit(0))).start()
    listener = socket.create_server(address_of(tag)) if workload == 'client' else None
    print('ready', flush=True)
    while listener:
        threading.Thread(target=serve, args=(lambda accepted=listener.accept()[0]: accepted,)).start()
    while True:
        serve(lambda: socket.create_connection(address_of(tag)))
        time.sleep(PAUSE_S)


def run_memory(tag):
    size, count = 1 << 18, 128
    pool = hashlib.shake_128(tag.encode()).digest(2 * size)
    memory, versions = mmap.mmap(-1, count * size, flags=mmap.MAP_PRIVATE), [0] * count

    def pattern(block):
        start = (block * 4099 + versions[block] * 7919) % size
        return pool[start:start + size]

    for block in range(count):
        memory[block * size:(block + 1) * size] = pattern(block)
    for turn in itertools.count():
        for block in [(turn * 16 + n) * 37 % count for n in range(16)]:
            if memory[block * size:(block + 1) * size] != pattern(block):
                fail(f'WRONG block {block} of the memory differs in turn {turn}')
        block = turn * 13 % count
        versions[block] += 1
        memory[block * size:(block + 1) * size] = pattern(block)
        yield


def run_threads(_tag):
    import threading
    changed, counts, total, alarms = threading.Condition(), [0] * 4, [0], [0]

    def count(me):
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGALRM, signal.SIGTERM])
        while True:
            start, span = time.monotonic(), PAUSE_S + 0.02 * me
            time.sleep(span) if me % 2 else threading.Event().wait(span)
            if time.monotonic() - start < span - 0.002:
                fail(f'WRONG a wait of {span} s took {time.monotonic() - start:.4f} s')
            with changed:
                counts[me] += 1
                total[0] += 1
                changed.notify_all()

    signal.signal(signal.SIGALRM, lambda *_: alarms.__setitem__(0, alarms[0] + 1))
    signal.setitimer(signal.ITIMER_REAL, PAUSE_S, PAUSE_S)
    for me in range(4):
        threading.Thread(target=count, args=(me,), daemon=True).start()
    while True:
        with changed:
            before = counts + alarms
            changed.wait_for(lambda: all(now > then for now, then in zip(counts + alarms, before)))
            if sum(counts) != total[0]:
                fail(f'WRONG the counts {counts} do not add up to {total}')
        yield


def map_heartbeat():
    libc = ctypes.CDLL(None)
    libc.mmap.restype = ctypes.c_void_p
    flags = mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS | MAP_FIXED_NOREPLACE
    address = libc.mmap(ctypes.c_void_p(HEARTBEAT_ADDRESS), ctypes.c_size_t(4096),
                        mmap.PROT_READ | mmap.PROT_WRITE, flags, -1, ctypes.c_long(0))
    assert address == HEARTBEAT_ADDRESS
    return (ctypes.c_uint64 * 2).from_address(address)


def run(workload, tag):
    signals, heartbeat, count = [], map_heartbeat(), 0
    signal.signal(signal.SIGTERM, lambda *_: signals.append(1))
    heartbeat[0] = number_of(tag)
    turns = globals()[f'run_{workload}'](tag)
    for _ in turns:
        write_all(1, record(tag, count, workload == 'pipe'))
        heartbeat[1] = count = count + 1
        if signals:
            break
        if workload != 'pipe':
            time.sleep(PAUSE_S)
    write_all(1, f'END {count}\n'.encode())
    os._exit(EXIT_STATUS)


{'run': run, 'echo': echo, 'dump': dump}[sys.argv[1]](*sys.argv[2:])
