# Servers that do not speak HTTP, and Mosquitto's clients.
unpack openssh-server git mosquitto mosquitto-clients dnsmasq-base
rm -rf root/usr/share/perl* root/usr/lib/*/perl* root/usr/lib/*/libperl* root/usr/bin/perl*
add_user sshd 100
add_user git 1000
mkdir -p root/run/sshd
