# An SSH server, Redis, and beside `root` Docker Compose.
unpack openssh-server redis-server docker-compose
mv root/usr/libexec/docker/cli-plugins .
add_user sshd 100
mkdir -p root/run/sshd
