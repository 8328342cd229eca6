#!/bin/bash
# Makes this process a bare machine for one document: its own files, addresses and processes, with Shoal installed.
#
# `cargo xtask documents` and `cargo xtask manual` start it through unshare. Its files are in memory, and end with its shell.
# SHOAL is the program. ADDRESSES are those of the machine.
set -eu

PATH=$PATH:/usr/sbin:/sbin
root=/mnt
# The program can be below the directory that the next mount hides.
exec 3< "$SHOAL"
mount -t tmpfs machine "$root"
mkdir -p "$root"/{dev,etc,proc,root,run,tmp,usr,var}
for directory in bin sbin lib lib64; do
    [ -L "/$directory" ] && cp -P "/$directory" "$root/" || { mkdir "$root/$directory" && mount --rbind "/$directory" "$root/$directory"; }
done
mount --rbind /dev "$root/dev"
mount --rbind /usr "$root/usr"
mount -t tmpfs local "$root/usr/local"
mount -t proc proc "$root/proc"
ln -s /run "$root/var/run"
cp -RP /etc/{ld.so.cache,nsswitch.conf,alternatives} "$root/etc/"
printf 'root:x:0:0:root:/root:/bin/bash\n' > "$root/etc/passwd"
printf 'root:x:0:\n' > "$root/etc/group"
printf '127.0.0.1 localhost\n' > "$root/etc/hosts"

ip link set lo up
# Outgoing connections must not take a port on which a document listens later, such as 40001 or 46379.
echo 50000 65000 > "$root/proc/sys/net/ipv4/ip_local_port_range"
for address in $ADDRESSES; do
    ip address add "$address/32" dev lo
done

mkdir "$root/usr/local/bin"
touch "$root/usr/local/bin/shoal"
mount --no-canonicalize --bind /proc/self/fd/3 "$root/usr/local/bin/shoal"
exec 3<&-
stty -echo
cd "$root"
# The prompt tells the reader the exit code. No one types it by accident.
exec chroot "$root" /usr/bin/env -i -C /root HOME=/root TERM=dumb PATH=/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin \
    PS1=$'\036$?\036' PS2= /bin/bash --noprofile --norc --noediting -i
