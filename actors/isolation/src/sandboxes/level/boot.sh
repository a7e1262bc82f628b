#!/busybox sh
# The first process of a virtual machine. It mounts the sandbox's files, and becomes its init process.
set -e
b=/busybox
# The dependencies between modules vary with the kernel, so a module that fails is tried again.
for module in /module-*; do $b insmod "$module" 2>>/errors || later="$later $module"; done
for module in $later; do $b insmod "$module"; done
$b mkdir /new
$b mount -t 9p -o ro,nosuid,trans=virtio,version=9p2000.L,cache=loose,msize=262144 root /new
cd /new
$b mount -t proc proc proc
$b mount -t devtmpfs dev dev
$b mkdir dev/pts
$b mount -t devpts -o nosuid,noexec,ptmxmode=0666,mode=0620,max=64 devpts dev/pts
if [ "$DISK" = vda ]; then
    $b mount -t ext4 -o nosuid,nodev,noatime,nobarrier,noinit_itable dev/vda tmp
    $b rmdir tmp/lost+found
    $b chmod 1777 tmp
    # A writer waits for the limited disk, instead of filling the memory.
    echo 524288 >proc/sys/vm/dirty_bytes
else
    $b mount -t tmpfs -o "nosuid,size=$DISK" tmp tmp
fi
$b mount -t tmpfs -o nosuid,size=4k run run/umbel
$b ln -s /proc/self/fd dev/fd
$b ln -s fd/0 dev/stdin
$b ln -s fd/1 dev/stdout
$b ln -s fd/2 dev/stderr
$b ln -s /tmp dev/shm
$b ip link set lo up
echo "$NAME" >proc/sys/kernel/hostname
echo 0 >proc/sys/net/ipv4/ip_unprivileged_port_start
# As at the other levels, only memory that is used counts.
echo 1 >proc/sys/vm/overcommit_memory
until set -- dev/vport*p1 && [ -e "$1" ]; do $b usleep 10000; done
# shellcheck disable=SC2086 # The command has several words.
exec $b chroot . $INIT <>"$1" >&0
