# The server of TestPrivateRelayGuide, which runs this in new namespaces for mounts, processes and the network.
# The argument is a directory with the program and the guide's blocks of commands.
set -euo pipefail
work=$1
if [ $$ != 1 ]; then
	echo 'run this only through TestPrivateRelayGuide' >&2
	exit 1
fi
trap 'status=$?; [ $status = 0 ] || tail -n 30 "$work"/*.log; exit $status' EXIT

# Nothing that the guide writes reaches the real machine.
ip link set lo up
mount -t proc proc /proc
cp -a /etc "$work/etc"
mount --bind "$work/etc" /etc
mkdir -p "$work/bin" /etc/systemd/system
cp -a /usr/local/bin/. "$work/bin"
cp --remove-destination "$work/sotto" "$work/bin/sotto"
mount --bind "$work/bin" /usr/local/bin
for dir in /var/lib /var/cache /var/log /run; do mount -t tmpfs tmpfs $dir; done
echo '127.0.0.1 localhost relay.example.org' >/etc/hosts

# The authority.
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost \
	-addext subjectAltName=DNS:localhost -keyout "$work/api.key" -out "$work/api.crt" 2>/dev/null
export SSL_CERT_FILE=$work/roots.pem CURL_CA_BUNDLE=$work/roots.pem
cp "$work/api.crt" "$SSL_CERT_FILE"
pebble-challtestsrv -http01 '' -https01 '' -tlsalpn01 '' -defaultIPv6 '' >"$work/dns.log" 2>&1 &

# start_authority takes the port at which to try the TLS challenge.
start_authority() {
	cat >"$work/pebble.json" <<-END
		{"pebble": {"listenAddress": "127.0.0.1:14000", "managementListenAddress": "127.0.0.1:15000",
		"certificate": "$work/api.crt", "privateKey": "$work/api.key", "httpPort": 80, "tlsPort": $1}}
	END
	PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 pebble -config "$work/pebble.json" -dnsserver 127.0.0.1:8053 >>"$work/pebble.log" 2>&1 &
	authority=$!
	curl -fsS --retry 20 --retry-connrefused --retry-delay 1 https://localhost:15000/roots/0 >>"$SSL_CERT_FILE" 2>/dev/null
}

# command_of prints the command of an installed unit.
command_of() { sed -n 's/^ExecStart=//p' "/etc/systemd/system/$1" | sed 's,%S,/var/lib,g; s,%t,/run,g'; }

# systemctl stands in for systemd. It gives the units their directories and their own user, but no sandbox.
systemctl() {
	local as_user=(setpriv --reuid 61234 --regid 61234 --groups sotto-secrets
		--inh-caps +net_bind_service --ambient-caps +net_bind_service)
	case $* in
	'enable sotto.service sotto-backup.timer' | daemon-reload) ;;
	'start sotto.service sotto-backup.timer' | 'start sotto.service')
		mkdir -p /var/lib/private/sotto /var/cache/sotto /run/sotto
		ln -sfn private/sotto /var/lib/sotto
		cp "$SSL_CERT_FILE" /run/sotto/roots.pem
		chown -R 61234:61234 /var/cache/sotto /run/sotto
		# Like systemd, it looks no further if the directory itself has the right owner.
		[ "$(stat -c %u /var/lib/private/sotto)" = 61234 ] || chown -R 61234:61234 /var/lib/private/sotto
		rm -f /run/sotto/ready
		SSL_CERT_FILE=/run/sotto/roots.pem SOTTO_READY=/run/sotto/ready HOME=/ \
			"${as_user[@]}" env -u SOTTO_TOKEN $(command_of sotto.service) >>"$work/relay.log" 2>&1 &
		echo $! >"$work/relay.pid"
		until [ -e /run/sotto/ready ]; do
			kill -0 $!
			sleep 0.05
		done
		;;
	'stop sotto.service' | 'stop --quiet sotto-backup.service sotto.service')
		relay=$(cat "$work/relay.pid")
		kill "$relay"
		while kill -0 "$relay" 2>/dev/null; do sleep 0.05; done
		;;
	'restart sotto')
		systemctl stop sotto.service
		systemctl start sotto.service
		;;
	'start sotto-backup.service') "${as_user[@]}" env -i $(command_of sotto-backup.service) ;;
	*) return 1 ;;
	esac
}
# Scripts find it as a program.
printf '#!/bin/bash -e\nwork=%q\n%s\nsystemctl "$@"\n' "$work" "$(declare -f command_of systemctl)" >"$work/systemctl"
chmod +x "$work/systemctl"
unset -f systemctl

. "$work/configure.sh"
systemd-analyze verify /etc/systemd/system/sotto{.service,-backup.service,-backup.timer} 2>&1 | tee "$work/verify.log"
[ ! -s "$work/verify.log" ]
sed -i 's,^listen = .*,&\&directory=https://localhost:14000/dir\&cache=/var/cache/sotto/acme,' /etc/sotto.conf
start_authority 443
. "$work/start.sh"

sotto doctor "wss://$DOMAIN" | tee "$work/doctor.log"
[ "$(grep -cE '^ok +(invites|links|push) |kept for 100y' "$work/doctor.log")" = 5 ]
grep '^warn  backups .*there is no backup' "$work/doctor.log"
[ "$(curl -fsSL -o /dev/null -w '%{url_effective}' "http://$DOMAIN")" = "https://$DOMAIN/demo/" ]

# The owner posts, a guest joins by a link, and an outsider fetches a file.
guest() { env -u SOTTO_TOKEN HOME="$work/guest" sotto "$@"; }
sotto use "wss://$DOMAIN" --save-token
sotto group create family --as Ann
sotto post family -m 'first message'
guest group join "$(sotto group invite family)" --as Bob &
joining=$!
while kill -0 $joining 2>/dev/null; do sotto read family >/dev/null; done
wait $joining
echo photo >"$work/photo"
link=$(sotto share --link "$work/photo" --expire 100y)

. "$work/backup.sh"
sotto post family -m 'after the backup'
kill $authority # the certificate must come from the cache now
backups=/var/lib/sotto/backups
first=$(ls $backups)
. "$work/backup.sh"
second=$(ls $backups | tail -n 1)

# restore runs the guide's command for the backup with this name.
restore() { sed "s/sotto-[0-9T-]*Z/$1/" "$work/restore.sh" | bash -e; }

# A missing or a damaged backup leaves the relay running.
running=$(cat "$work/relay.pid")
mkdir $backups/damaged
cp "$backups/$first/identity" $backups/damaged
for name in missing damaged ..; do
	if restore $name; then exit 1; fi
done
kill -0 "$running"
[ "$(ls /var/lib/private)" = sotto ]
rm -r $backups/damaged

# Backups that were copied back belong to root. A restore can be repeated, and the next backup works.
chown -R root: $backups
restore "$second"
sotto read family --last 5 | tee "$work/read.log"
grep -q 'after the backup' "$work/read.log"
restore "$first"
rm -r /var/lib/private/sotto.old-*
. "$work/backup.sh"
[ "$(ls $backups | wc -l)" = 3 ]
sotto inbox check "$backups/$second"
guest read family --last 5 --relay "wss://$DOMAIN" | tee "$work/read.log"
grep -q 'first message' "$work/read.log"
[ "$(grep -c 'after the backup' "$work/read.log")" = 0 ]
mkdir "$work/outsider"
(cd "$work/outsider" && env -u SOTTO_TOKEN HOME="$PWD" sotto get --yes "$link" && cmp photo ../photo)

# A damaged file fails the backup's unit and the doctor, but its backup is made and can be restored.
for damage in 'chmod 0 $folder/0' 'chmod 0 $folder' 'chown root: $folder/0' 'truncate -s 1 $folder/0'; do
	touch "$work/before"
	sotto share --link "$work/photo" >/dev/null
	folder=$(dirname "$(find /var/lib/sotto/store/files -type f -newer "$work/before")")
	id=$(basename "$folder")
	eval "$damage"
	if bash -e "$work/backup.sh"; then exit 1; fi
	if sotto doctor >"$work/doctor.log"; then exit 1; fi
	grep "^FAIL  backups .*can be restored.*sotto admin files erase $id" "$work/doctor.log"
	restore "$(ls $backups | tail -n 1)" 2>&1 | tee "$work/restore.log"
	sotto get --yes --stdout "$link" | cmp - "$work/photo"
	sotto admin files erase "$id" --admin /run/sotto/admin.sock
done
grep -q "warning: .*$id" "$work/restore.log"

# A damaged store is still refused.
cp -R "$backups/$second" $backups/damaged
truncate -s 100 $backups/damaged/store/*/*.sst
if restore damaged; then exit 1; fi
rm -r $backups/damaged

# The upgrade makes a backup, which satisfies the doctor again. The program is built already.
grep -vE '^(git|go) ' "$work/upgrade.sh" | bash -e
sotto doctor | grep '^ok    backups'

# A new token ends the guest, until it is moved.
. "$work/replace.sh"
while guest pub news hello --relay "wss://$DOMAIN"; do sleep 0.05; done
inviter=$(sotto admin guests list --admin /run/sotto/admin.sock | grep -oE " [0-9a-f]{8} " | tr -d " ")
sed "s/INVITER/$inviter/" "$work/move.sh" | bash -e
guest pub news hello --relay "wss://$DOMAIN"

# The HTTP challenge serves if the authority cannot use TLS.
systemctl stop sotto.service
rm -r /var/cache/sotto/acme
start_authority 1
systemctl start sotto.service
curl -fsS "https://$DOMAIN/healthz"
