"""busy.py NOTES MIB: a victim that works. It has MIB of random memory, and replaces some 6 MB of objects over and over.
Holes longer than 2 ms are noted as gap.c notes them."""
import mmap, os, struct, sys, time

RING, HOLE_NS, BEAT_NS = 4096, 2_000_000, 1_000_000
OBJECTS, AT_ONCE = 40_000, 200
THREE = struct.Struct("3Q")

mib = int(sys.argv[2])
memory = mmap.mmap(-1, mib << 20, flags=mmap.MAP_PRIVATE)
for _ in range(mib):
    memory.write(os.urandom(1 << 20))
objects = [(number, str(number)) for number in range(OBJECTS)]

notes = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT, 0o600)
os.ftruncate(notes, THREE.size * (1 + RING))
beats = holes = beat_ns = 0
real_ns, monotonic_ns = time.time_ns(), time.monotonic_ns()
while True:
    for first in range(0, OBJECTS, AT_ONCE):
        for at in range(first, first + AT_ONCE):
            number = objects[at][0] + 1
            objects[at] = (number, str(number))
        real, monotonic = time.time_ns(), time.monotonic_ns()
        if real - real_ns > HOLE_NS:
            hole = THREE.pack(real, real - real_ns, monotonic - monotonic_ns)
            os.pwrite(notes, hole, THREE.size * (1 + holes % RING))
            holes += 1
        if real - beat_ns >= BEAT_NS:
            beats, beat_ns = beats + 1, real
            os.pwrite(notes, THREE.pack(os.getpid(), beats, holes), 0)
        real_ns, monotonic_ns = real, monotonic
