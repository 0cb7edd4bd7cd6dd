#!/bin/sh
# Tests that usage errors exit with 64 and an unreachable server with 69.
#   usage_test.sh CONCLAVE
set -eu
conclave=$1
for name in ENDPOINTS CACERT CERT KEY; do unset "CONCLAVE_$name"; done

expect() {
  wanted=$1
  shift
  code=0
  "$conclave" "$@" > /dev/null 2>&1 < /dev/null || code=$?
  [ "$code" = "$wanted" ] || { echo "usage_test: conclave $*: exit code $code instead of $wanted" >&2; exit 1; }
}
expect 0 --help
expect 0 lock --help
expect 64
expect 64 nonsense
expect 64 kv
expect 64 kv put onlykey
expect 64 kv get
expect 64 kv restore onlyfile
expect 74 kv restore /nowhere config/
expect 64 kv get k --limit -1
expect 64 kv get k -o yaml
expect 64 kv get k --endpoints no:where
expect 64 kv get k --endpoints https://127.0.0.1:0
expect 64 kv get k --endpoints https://127.0.0.1:1 --cacert /nowhere
expect 64 kv get k --endpoints https://127.0.0.1:1 --cert /nowhere
expect 69 kv get k --endpoints https://127.0.0.1:1
expect 64 kv get k --timeout 5
expect 64 kv put k v --lease xyz
expect 64 member
expect 64 member add
expect 64 member add n4
expect 64 member add n4=127.0.0.1:1,n5=127.0.0.1:2
expect 64 member update
expect 64 member update n4
expect 64 member update n4=http://127.0.0.1:1
expect 64 member rm
expect 64 member replace n1
expect 69 member ls --endpoints 127.0.0.1:1
expect 64 leader
# Neither port may use plaintext beyond loopback without --insecure-plaintext.
expect 64 start --data /nowhere --client-listen 0.0.0.0:0
expect 64 start --data /nowhere --peer-listen 0.0.0.0:0
expect 64 start --data /nowhere --join default=192.0.2.1:1
expect 64 start --data /nowhere --join ' , '
expect 64 start --data /nowhere --join default=127.0.0.1:1 --peer-listen 0.0.0.0:1
expect 64 start --data /nowhere --join default=http://127.0.0.1:1
expect 74 start --data /proc/nowhere --client-listen 0.0.0.0:0 --insecure-plaintext
expect 64 start --cluster xyz --join default=127.0.0.1:1
expect 64 start --cluster 12
expect 64 start --data /nowhere --etcd-version latest
expect 64 cert
expect 64 cert init --days 0
expect 64 cert issue
expect 64 cert issue n1
expect 64 cert issue n1 --peer --client
expect 64 cert issue a/b --peer
expect 74 cert issue n1 --peer --dir /nowhere
expect 64 lock
expect 64 lock ''
expect 64 lock name --ttl 1s
expect 64 lock name --ttl 25h
expect 64 lock name --ttl 10s --grace 5s
expect 64 lock name --grace 1ms
expect 64 lock name --try --wait 1s
expect 64 lock name -E 256
expect 64 status --nonsense
suggests() {
  words=$1
  shift
  "$conclave" "$@" 2>&1 | grep -qF "$words" || { echo "usage_test: conclave $* does not say: $words" >&2; exit 1; }
}
suggests "did you mean 'status'?" stauts
suggests "flags after --" lock l sh -c 'echo hi'
suggests "a flag of the command was read as" lock l --endpoints 127.0.0.1:1 echo --timeout 1s there
expect 64 lock l --endpoints 127.0.0.1:1 echo --timeout 1s there
for verb in "lock l" "group join g m" "pool serve p"; do
  # shellcheck disable=SC2086
  suggests "a flag of the command was read as" $verb --endpoints 127.0.0.1:1 echo upgrade --timeout 1s
  # shellcheck disable=SC2086
  suggests "'git' stands before --" $verb --endpoints 127.0.0.1:1 --timeout 1s git checkout -- file
done
for verb in "lock l" "elect e" "group join g m" "pool serve p" "queue work q"; do
  # shellcheck disable=SC2086
  suggests "no command follows --" $verb --endpoints 127.0.0.1:1 --timeout 1s --
done
expect 64 lock l --endpoints 127.0.0.1:1 --timeout 1s --
suggests "must not be negative" kv get k --limit -1
suggests "did you mean 'kv get'?" get k
suggests "unknown command 'member list': did you mean 'member ls'?" member list
[ "$("$conclave" member list 2>&1 | wc -l)" = 1 ] || { echo "usage_test: an unknown command gets more than its suggestion" >&2; exit 1; }
suggests "did you mean 'member rm'?" member remove n1
suggests "unknown command 'leader xyz': choose from transfer" leader xyz
expect 64 bench
expect 64 bench kv --clients 0
expect 64 bench kv --workload nonsense
expect 64 bench lock --workload put
expect 64 bench kv --for 0s
# Nothing listens on port 1.
nobody=127.0.0.1:1
expect 69 kv put k v --endpoints $nobody
expect 69 kv get k --endpoints $nobody,$nobody
expect 69 lock name --endpoints $nobody -- true
expect 69 status --endpoints $nobody
expect 64 group
expect 64 group view
expect 64 group join web
expect 64 group wait web
expect 64 group wait web --members many
expect 64 lock name --at-once 0
expect 64 lock name --shared --at-once 2
for verb in view watch 'wait --members 1' 'leave w1' 'join w1'; do
  # shellcheck disable=SC2086  # words
  expect 69 group ${verb%% *} web ${verb#"${verb%% *}"} --timeout 1s --endpoints $nobody
done
expect 69 init --endpoints $nobody
expect 69 settings --endpoints $nobody
expect 64 setting
expect 64 setting clock-lease-reads
expect 64 setting clock-lease-reads maybe
expect 69 setting clock-lease-reads on --endpoints $nobody
expect 64 start --log-format yaml
expect 64 start --log-level much
expect 64 setting quota
expect 64 setting quota lots
expect 69 setting quota 4GiB --endpoints $nobody
expect 64 setting feature-level
expect 64 setting feature-level 2
expect 69 setting feature-level hold --endpoints $nobody

# An invalid configuration is rejected before the server starts, and a file alone is enough to start it.
work=$(mktemp -d)
server=
trap '[ -z "$server" ] || kill "$server" 2> /dev/null || true; rm -rf "$work"' EXIT
# Keys are readable only by their owner, and existing files are replaced only with --force.
expect 0 cert init --dir "$work/tls"
expect 0 cert issue n1 --host 127.0.0.1 --dir "$work/tls"
expect 0 cert issue n1 --peer --dir "$work/tls"
expect 0 cert issue n2 --host '127.0.0.1, localhost, *.example.org' --dir "$work/tls"
expect 64 cert issue n3 --host https://n3:2379 --dir "$work/tls"
# Peers would refuse a certificate that names a different member.
expect 64 start --data "$work/nowhere" --name n2 --join n1=127.0.0.1:1,n2=127.0.0.1:2 --client-listen 127.0.0.1:0 \
  --peer-cert "$work/tls/peer-n1.pem" --peer-key "$work/tls/peer-n1.key" --peer-ca "$work/tls/ca.pem"
openssl x509 -in "$work/tls/server-n2.pem" -noout -ext subjectAltName | grep -q 'DNS:localhost, DNS:\*.example.org' ||
  { echo "usage_test: a list of hosts is no list in the certificate" >&2; exit 1; }
expect 0 cert issue me --client --dir "$work/tls"
for key in ca server-n1 peer-n1 client-me; do
  [ "$(stat -c %a "$work/tls/$key.key")" = 600 ] || { echo "usage_test: $key.key is readable by others" >&2; exit 1; }
  [ -s "$work/tls/$key.pem" ] || { echo "usage_test: no $key.pem" >&2; exit 1; }
done
before=$(cat "$work/tls/ca.pem" "$work/tls/server-n1.pem")
expect 1 cert init --dir "$work/tls"
expect 1 cert issue n1 --host 127.0.0.1 --dir "$work/tls"
[ "$before" = "$(cat "$work/tls/ca.pem" "$work/tls/server-n1.pem")" ] || { echo "usage_test: replaced" >&2; exit 1; }
expect 0 cert issue n1 --host 127.0.0.1 --dir "$work/tls" --force
echo 'client_lisen = "127.0.0.1:0"' > "$work/wrong.toml"
expect 64 start --config "$work/wrong.toml"
expect 64 start --config "$work/nowhere.toml"
expect 64 config show --config "$work/wrong.toml"
expect 64 config show --config "$work"
# Under systemd, a file without settings founds no cluster.
echo '# to be written' > "$work/empty.toml"
(cd "$work" && export NOTIFY_SOCKET="$work/notify" CONCLAVE_CLIENT_LISTEN=127.0.0.1:0 CONCLAVE_PEER_LISTEN=127.0.0.1:0 &&
  expect 64 start --config empty.toml && [ ! -e conclave-data ])
cat > "$work/server.toml" << END
name = "one"
data = "$work/data"
client_listen = "127.0.0.1:0"
peer_listen = "127.0.0.1:0"
history_age = "5m"
etcd_version = "3.5.9"
END
shown=$(CONCLAVE_NAME=two "$conclave" config show --config "$work/server.toml" --history-mib 7)
for line in 'name +two +CONCLAVE_NAME' "client_listen +127.0.0.1:0 +$work/server.toml:3" 'history_mib +7 +--history-mib'; do
  echo "$shown" | grep -Eq "$line" || { echo "usage_test: config show has no line '$line': $shown" >&2; exit 1; }
done
CONCLAVE_CONFIG="$work/server.toml" "$conclave" start > "$work/out" 2> "$work/err" &
server=$!
waited=0
until grep -q '^ready .* name=one ' "$work/out"; do
  waited=$((waited + 1))
  [ $waited -lt 300 ] || { echo "usage_test: no server by its file: $(cat "$work/err")" >&2; exit 1; }
  sleep 0.1
done
endpoint=$(sed -n 's/^ready client=\([^ ]*\) .*/\1/p' "$work/out")
expect 0 setting clock-lease-reads on --endpoints "$endpoint"
"$conclave" settings -o json --endpoints "$endpoint" | grep -q '"clock_lease_reads":true'
expect 0 setting clock-lease-reads off --endpoints "$endpoint"
expect 0 setting feature-level hold --endpoints "$endpoint"
"$conclave" settings --endpoints "$endpoint" | grep -q '^feature-level *14, held '
"$conclave" status --endpoints "$endpoint" | grep -q '^note: the feature level is held at 14'
expect 0 setting feature-level raise --endpoints "$endpoint"
"$conclave" settings -o json --endpoints "$endpoint" | grep -q '"feature_level":"14","hold_feature_level":false'
expect 0 setting quota 3GiB --endpoints "$endpoint"
"$conclave" settings --endpoints "$endpoint" | grep -q '^quota *3GiB '
"$conclave" settings -o json --endpoints "$endpoint" | grep -q '"quota_bytes":"3221225472"'
"$conclave" status -o json --endpoints "$endpoint" | grep -q '"version":"3.5.9"'
expect 64 setting quota 1000 --endpoints "$endpoint"
expect 0 setting quota 0 --endpoints "$endpoint"
"$conclave" settings --endpoints "$endpoint" | grep -q '^quota *off '
# Flags override the environment in every command that talks to a cluster.
export CONCLAVE_ENDPOINTS=127.0.0.1:1
for verb in 'kv put k v' 'kv get k' 'kv ls k' 'kv del k' 'member ls' settings 'setting quota 0' status init lock \
  "snapshot save $work/saved"; do
  case $verb in
    lock*) expect 0 lock l --endpoints "$endpoint" -- true ;;
    *)
      # shellcheck disable=SC2086  # words
      expect 0 $verb --endpoints "$endpoint"
      ;;
  esac
done
unset CONCLAVE_ENDPOINTS
# A snapshot must be readable only by its owner, and must never replace a device or a pipe.
[ "$(stat -c %a "$work/saved")" = 600 ]
mkfifo "$work/pipe"
ln -s saved "$work/link"
expect 74 snapshot save "$work/pipe" --endpoints "$endpoint"
expect 74 snapshot save "$work" --endpoints "$endpoint"
expect 0 snapshot save "$work/link" --endpoints "$endpoint"
if [ ! -p "$work/pipe" ] || [ ! -L "$work/link" ]; then
  echo "usage_test: a pipe or a link was replaced" >&2
  exit 1
fi
# Unreadable input is not stored as an empty value, and a failed write to the output is an error.
expect 0 kv put k v --endpoints "$endpoint"
code=0
"$conclave" kv put k - --endpoints "$endpoint" < "$work" 2> /dev/null || code=$?
if [ $code != 74 ] || [ "$("$conclave" kv get k --endpoints "$endpoint")" != v ]; then
  echo "usage_test: kv put from a directory: $code" >&2
  exit 1
fi
code=0
"$conclave" kv get k --endpoints "$endpoint" > /dev/full 2> /dev/null || code=$?
[ $code = 74 ] || { echo "usage_test: kv get onto a full disk: $code" >&2; exit 1; }
expect 0 kv del --all --endpoints "$endpoint"
expect 1 kv get '' --prefix --endpoints "$endpoint"
# Flags also override the TLS variables.
"$conclave" start --data "$work/secure" --client-listen 127.0.0.1:0 --peer-listen 127.0.0.1:0 --client-cert "$work/tls/server-n1.pem" \
  --client-key "$work/tls/server-n1.key" --client-ca "$work/tls/ca.pem" > "$work/secure.out" 2> /dev/null &
secure=$!
while ! grep -q '^ready' "$work/secure.out"; do sleep 0.05; done
tls="--endpoints https://$(sed -n 's/^ready client=\([^ ]*\) .*/\1/p' "$work/secure.out") --cacert $work/tls/ca.pem \
  --cert $work/tls/client-me.pem --key $work/tls/client-me.key"
export CONCLAVE_CACERT=/nowhere CONCLAVE_CERT=/nowhere CONCLAVE_KEY=/nowhere
for verb in 'kv put k v' 'kv get k' 'kv ls k' 'kv del k' 'member ls' settings 'setting quota 0' status init "snapshot save $work/saved"; do
  # shellcheck disable=SC2086  # words
  expect 0 $verb $tls
done
# shellcheck disable=SC2086  # words
expect 0 lock l $tls -- true
unset CONCLAVE_CACERT CONCLAVE_CERT CONCLAVE_KEY
kill "$secure"
wait "$secure"
# Arguments of a locked command arrive as they were typed, also those that look like a list.
expect 0 lock l --endpoints "$endpoint" -- sh -c '[ "$1" = "[a,b]" ]' sh '[a,b]'
expect 0 lock l --ttl 10m --endpoints "$endpoint" -- true
kill "$server"
wait "$server"
server=
# In every command, an empty variable counts as unset, and a flag overrides a variable.
export CONCLAVE_ENDPOINTS='' CONCLAVE_CACERT='' CONCLAVE_CERT='' CONCLAVE_KEY=''
expect 69 kv get k --endpoints 127.0.0.1:1
export CONCLAVE_ENDPOINTS=no:where CONCLAVE_CACERT=/nowhere
expect 64 member ls
