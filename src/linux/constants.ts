/**
 * The kernel's constants, under its names. All are the same on x64 and arm64. Those that differ,
 * such as O_DIRECTORY, come from `node:fs`; signals and error numbers come from `node:os`.
 */

// open(2), fcntl(2) and lseek(2)
export const O_WRONLY = 0o1
export const O_RDWR = 0o2
export const O_CREAT = 0o100
export const O_NONBLOCK = 0o4000
export const O_CLOEXEC = 0o2000000
export const O_PATH = 0o10000000
export const AT_FDCWD = -100
export const AT_SYMLINK_NOFOLLOW = 0x100
export const AT_EMPTY_PATH = 0x1000
export const AT_RECURSIVE = 0x8000
export const RENAME_EXCHANGE = 2
export const F_SETFD = 2
export const F_GETFL = 3
export const F_SETFL = 4
export const F_SETSIG = 10
export const F_OFD_SETLK = 37
export const F_SETLEASE = 1024
export const F_DUPFD_CLOEXEC = 1030
export const F_ADD_SEALS = 1033
export const F_RDLCK = 0
export const F_WRLCK = 1
export const F_UNLCK = 2
export const F_SEAL_SEAL = 1
export const F_SEAL_SHRINK = 2
export const F_SEAL_GROW = 4
export const FD_CLOEXEC = 1
export const SEEK_DATA = 3

// close_range(2), memfd_create(2) and poll(2)
export const CLOSE_RANGE_CLOEXEC = 4
export const MFD_CLOEXEC = 1
export const MFD_ALLOW_SEALING = 2
export const MFD_EXEC = 0x10
export const POLLIN = 1
export const POLLOUT = 4
export const POLLERR = 8
export const POLLHUP = 0x10
export const POLLRDHUP = 0x2000

// inode(7) and statx(2)
export const S_IFMT = 0o170000
export const S_IFCHR = 0o020000
export const S_IFDIR = 0o040000
export const S_IFREG = 0o100000
export const STATX_BASIC_STATS = 0x7ff

// inotify(7)
export const IN_MODIFY = 0x2
export const IN_ATTRIB = 0x4
export const IN_MOVE = 0xc0
export const IN_CREATE = 0x100
export const IN_DELETE = 0x200
export const IN_DELETE_SELF = 0x400
export const IN_MOVE_SELF = 0x800
export const IN_ONLYDIR = 0x0100_0000
export const IN_DONT_FOLLOW = 0x0200_0000
export const IN_ONESHOT = 0x8000_0000
export const IN_NONBLOCK = 0o4000
export const IN_CLOEXEC = 0o2000000

// fanotify(7)
export const FAN_MODIFY = 0x2
export const FAN_ATTRIB = 0x4
export const FAN_OPEN = 0x20
export const FAN_MOVE = 0xc0
export const FAN_CREATE = 0x100
export const FAN_DELETE = 0x200
export const FAN_Q_OVERFLOW = 0x4000
export const FAN_ONDIR = 0x4000_0000
export const FAN_CLOEXEC = 0x1
export const FAN_NONBLOCK = 0x2
export const FAN_UNLIMITED_MARKS = 0x20
export const FAN_REPORT_FID = 0x200
export const FAN_REPORT_DFID_NAME = 0xc00
export const FAN_MARK_ADD = 0x1
export const FAN_MARK_DONT_FOLLOW = 0x4
export const FAN_MARK_FILESYSTEM = 0x100
export const FAN_EVENT_INFO_TYPE_DFID_NAME = 2

// statfs(2)
export const BTRFS_SUPER_MAGIC = 0x9123_683e
export const EXT4_SUPER_MAGIC = 0xef53
export const TMPFS_MAGIC = 0x0102_1994
export const XFS_SUPER_MAGIC = 0x5846_5342

// btrfs-ioctl(2)
export const BTRFS_IOC_SNAP_CREATE = 0x5000_9401
export const BTRFS_IOC_SUBVOL_CREATE = 0x5000_940e
export const BTRFS_IOC_SNAP_DESTROY = 0x5000_940f
export const BTRFS_IOC_INO_LOOKUP = 0xd000_9412
export const BTRFS_IOC_FS_INFO = 0x8400_941f
/** The inode of a subvolume's top directory. */
export const BTRFS_FIRST_FREE_OBJECTID = 256
/** The inode of what a snapshot has in the place of a nested subvolume. */
export const BTRFS_EMPTY_SUBVOL_DIR_OBJECTID = 2

// ioctl_iflags(2)
export const FS_IOC_GETFLAGS = 0x8008_6601
export const FS_IOC_SETFLAGS = 0x4008_6602
export const FS_COMPR_FL = 4
export const FS_NOCOMP_FL = 0x400
export const FS_NOCOW_FL = 0x80_0000

// posix_fadvise(2)
export const SYNC_FILE_RANGE_WRITE = 2
export const POSIX_FADV_DONTNEED = 4

// ioctl_tty(2)
export const TIOCSCTTY = 0x540e
export const TIOCSWINSZ = 0x5414
export const TIOCGPTPEER = 0x5441
export const TIOCSPTLCK = 0x4004_5431
export const TIOCGPTN = 0x8004_5430

// clone(2), wait4(2), sigprocmask(2) and sched_setattr(2)
export const CLONE_VM = 0x100
export const CLONE_FILES = 0x400
export const CLONE_VFORK = 0x4000
export const CLONE_NEWNS = 0x0002_0000
export const CLONE_NEWCGROUP = 0x0200_0000
export const CLONE_NEWUTS = 0x0400_0000
export const CLONE_NEWIPC = 0x0800_0000
export const CLONE_NEWUSER = 0x1000_0000
export const CLONE_NEWPID = 0x2000_0000
export const CLONE_NEWNET = 0x4000_0000
export const WNOHANG = 1
export const SIG_SETMASK = 2
export const SIG_IGN = 1
export const SCHED_NORMAL = 0
export const SCHED_BATCH = 3
export const SCHED_FLAG_RESET_ON_FORK = 1

// mount(2), umount2(2), mount_setattr(2), open_tree(2) and move_mount(2)
export const MS_NOSUID = 2
export const MS_NODEV = 4
export const MS_NOEXEC = 8
export const MS_BIND = 0x1000
export const MS_MOVE = 0x2000
export const MS_REC = 0x4000
export const MS_UNBINDABLE = 0x2_0000
export const MS_PRIVATE = 0x4_0000
export const MNT_DETACH = 2
export const UMOUNT_NOFOLLOW = 8
export const MOUNT_ATTR_RDONLY = 1
export const MOUNT_ATTR_NOSUID = 2
export const MOUNT_ATTR_NODEV = 4
export const MOUNT_ATTR_IDMAP = 0x10_0000
export const MOUNT_ATTR_SIZE_VER0 = 32
export const OPEN_TREE_CLONE = 1
export const OPEN_TREE_CLOEXEC = 0o2000000
export const MOVE_MOUNT_F_EMPTY_PATH = 4

// prctl(2), prlimit(2) and capabilities(7)
export const PR_SET_PDEATHSIG = 1
export const PR_CAPBSET_DROP = 24
export const PR_SET_NO_NEW_PRIVS = 38
export const PR_CAP_AMBIENT = 47
export const PR_CAP_AMBIENT_CLEAR_ALL = 4
export const RLIMIT_CORE = 4
export const RLIMIT_NPROC = 6
export const RLIMIT_NOFILE = 7
export const RLIMIT_MEMLOCK = 8
export const CAP_CHOWN = 0
export const CAP_DAC_OVERRIDE = 1
export const CAP_KILL = 5
export const CAP_SETGID = 6
export const CAP_SETUID = 7
export const CAP_NET_ADMIN = 12
export const CAP_NET_RAW = 13
export const CAP_SYS_CHROOT = 18
export const CAP_SYS_PTRACE = 19
export const CAP_SYS_ADMIN = 21
export const CAP_LAST_CAP = 40

// seccomp(2) and seccomp_unotify(2)
export const SECCOMP_SET_MODE_FILTER = 1
export const SECCOMP_FILTER_FLAG_SPEC_ALLOW = 4
export const SECCOMP_FILTER_FLAG_NEW_LISTENER = 8
export const SECCOMP_RET_ERRNO = 0x0005_0000
export const SECCOMP_RET_USER_NOTIF = 0x7fc0_0000
export const SECCOMP_RET_ALLOW = 0x7fff_0000
export const SECCOMP_RET_KILL_PROCESS = 0x8000_0000
export const SECCOMP_IOCTL_NOTIF_RECV = 0xc050_2100
export const SECCOMP_IOCTL_NOTIF_SEND = 0xc018_2101
export const SECCOMP_USER_NOTIF_FLAG_CONTINUE = 1
export const AUDIT_ARCH_X86_64 = 0xc000_003e
export const AUDIT_ARCH_AARCH64 = 0xc000_00b7
export const __X32_SYSCALL_BIT = 0x4000_0000

// Classic BPF, for seccomp and socket filters
export const BPF_LD = 0x00
export const BPF_ALU = 0x04
export const BPF_JMP = 0x05
export const BPF_RET = 0x06
export const BPF_W = 0x00
export const BPF_B = 0x10
export const BPF_ABS = 0x20
export const BPF_JEQ = 0x10
export const BPF_JGE = 0x30
export const BPF_JSET = 0x40
export const BPF_AND = 0x50
export const SKF_NET_OFF = -0x10_0000

// epoll(7)
export const EPOLLIN = 1
export const EPOLLOUT = 4
export const EPOLL_CTL_ADD = 1
export const EPOLL_CTL_DEL = 2

// socket(7), ip(7), ipv6(7) and tcp(7)
export const AF_UNIX = 1
export const AF_INET = 2
export const AF_INET6 = 10
export const AF_NETLINK = 16
export const AF_PACKET = 17
export const SOCK_STREAM = 1
export const SOCK_DGRAM = 2
export const SOCK_NONBLOCK = 0o4000
export const SOCK_CLOEXEC = 0o2000000
export const MSG_OOB = 1
export const MSG_DONTWAIT = 0x40
export const MSG_NOSIGNAL = 0x4000
export const MSG_CMSG_CLOEXEC = 0x4000_0000
export const SCM_RIGHTS = 1
export const SHUT_RD = 0
export const SHUT_WR = 1
export const SHUT_RDWR = 2
export const SOL_NETLINK = 270
export const SOL_SOCKET = 1
export const SO_RCVBUFFORCE = 33
export const SO_REUSEADDR = 2
export const SO_RCVBUF = 8
export const SO_KEEPALIVE = 9
export const SO_TYPE = 3
export const SO_ERROR = 4
export const SO_LINGER = 13
export const SO_SNDTIMEO = 21
export const SO_ATTACH_FILTER = 26
export const SO_DETACH_FILTER = 27
export const SO_ACCEPTCONN = 30
export const IPPROTO_IP = 0
export const IPPROTO_TCP = 6
export const IPPROTO_UDP = 17
export const IPPROTO_IPV6 = 41
export const IPPROTO_ICMPV6 = 58
export const IP_PKTINFO = 8
export const IP_FREEBIND = 15
export const IP_TRANSPARENT = 19
export const IP_BIND_ADDRESS_NO_PORT = 24
export const IP_MULTICAST_ALL = 49
export const IPV6_V6ONLY = 26
export const IPV6_RECVPKTINFO = 49
export const IPV6_PKTINFO = 50
export const TCP_KEEPIDLE = 4
export const TCP_KEEPINTVL = 5
export const TCP_KEEPCNT = 6
export const TCP_INFO = 11
export const TCP_RTO_MAX_MS = 44
export const TCP_ESTABLISHED = 1
export const TCP_FIN_WAIT1 = 4
export const TCP_FIN_WAIT2 = 5
export const TCP_TIME_WAIT = 6
export const TCP_CLOSE = 7
export const TCP_LISTEN = 10
export const FIONREAD = 0x541b
export const SIOCOUTQ = 0x5411

// netdevice(7), packet(7) and rtnetlink(7)
export const SIOCGIFFLAGS = 0x8913
export const SIOCGIFHWADDR = 0x8927
export const SIOCGIFINDEX = 0x8933
export const IFF_UP = 0x1
export const IFF_RUNNING = 0x40
export const ARPHRD_ETHER = 1
export const ETH_P_ARP = 0x0806
export const ETH_P_IPV6 = 0x86dd
export const NLM_F_REQUEST = 0x1
export const NLM_F_ACK = 0x4
export const NLM_F_REPLACE = 0x100
export const NLM_F_CREATE = 0x400
export const RTM_NEWADDR = 20
export const RTM_DELADDR = 21
export const IFA_LOCAL = 2
export const IFA_CACHEINFO = 6
export const IFA_FLAGS = 8
export const IFA_F_NODAD = 0x2
export const IFA_F_NOPREFIXROUTE = 0x200
export const LOOPBACK_IFINDEX = 1
export const RTM_NEWROUTE = 24
export const RT_TABLE_MAIN = 254
export const RT_TABLE_LOCAL = 255
export const RT_SCOPE_UNIVERSE = 0
export const RT_SCOPE_HOST = 254
export const RTPROT_STATIC = 4
export const RTN_UNICAST = 1
export const RTN_LOCAL = 2
export const RTA_DST = 1
export const RTA_OIF = 4
export const RTA_GATEWAY = 5
export const RTA_PREFSRC = 7

// netlink(7) and sock_diag(7)
export const NETLINK_ROUTE = 0
export const NETLINK_SOCK_DIAG = 4
export const NLMSG_ERROR = 2
export const NLMSG_DONE = 3
export const NLM_F_DUMP = 0x300
export const SOCK_DIAG_BY_FAMILY = 20
export const SOCK_DESTROY = 21
