"""enter.py HOLDER UID GID COMMAND...: becomes the command in the room that HOLDER holds, as that user, and in the
cgroup that $CGROUP names."""
import ctypes, os, sys

holder, uid, gid = map(int, sys.argv[1:4])
libc = ctypes.CDLL(None, use_errno=True)
VERSION_3, PR_SET_KEEPCAPS = 0x20080522, 8

def capabilities(kept):
    head, sets = (ctypes.c_uint32 * 2)(VERSION_3, 0), (ctypes.c_uint32 * 6)()
    libc.capget(head, sets)
    for half in (0, 3):
        sets[half] = sets[half + 1] = sets[half + 1] if kept else 0  # effective, permitted
    if libc.capset(head, sets) != 0:
        sys.exit("capset: " + os.strerror(ctypes.get_errno()))

def join(namespace):
    if libc.setns(namespace, 0) != 0:
        sys.exit("setns: " + os.strerror(ctypes.get_errno()))

if "CGROUP" in os.environ:
    with open(os.environ["CGROUP"] + "/cgroup.procs", "w") as members:
        members.write("0")
mount, names = (os.open(f"/proc/{holder}/ns/{kind}", os.O_RDONLY) for kind in ("mnt", "uts"))
join(names)
libc.prctl(PR_SET_KEEPCAPS, 1, 0, 0, 0)
os.setgroups([gid])
os.setresgid(gid, gid, gid)
os.setresuid(uid, uid, uid)
capabilities(kept=True)  # the new uid has taken them out of effect
join(mount)
if uid != 0:
    capabilities(kept=False)
os.execv(sys.argv[4], sys.argv[4:])
