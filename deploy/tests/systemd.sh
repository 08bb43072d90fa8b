# Follows deploy/README.md on three machines.
source deploy/tests/common.sh
on() { deploy/rigs/systemd.sh on "$1" bash -euo pipefail -c "cd /share; $2"; }

deploy/rigs/systemd.sh up 3
cp -r deploy "$RIG_HOME/share"
# The first start has to return although the other nodes are missing.
for id in 1 2 3; do on "m$id" "ID=$id; $(block deploy/README.md Nodes)"; done
on m3 'thalweg -b m1:9092 cluster health --wait && thalweg -b m1:9092 topic create events && thalweg -b m1:9092 produce events -v one'
ok "three nodes"

on m1 'pid=$(systemctl show -p MainPID thalweg); systemctl kill -s HUP thalweg; sleep 1; [ "$(systemctl show -p MainPID thalweg)" = "$pid" ]'
on m1 'echo log.retention.hours=7d >>/etc/thalweg/server.properties'
refuses failed on m1 'systemctl restart thalweg'
prints failed on m1 'sleep 5; systemctl is-failed thalweg'
on m1 "sed -i /7d/d /etc/thalweg/server.properties; systemctl restart thalweg"
eventually prints one on m1 'thalweg consume events --from-beginning'
ok "SIGHUP is ignored, and a wrong setting fails the start"

# A worker that is built from source can use shared libraries that a minimal machine lacks.
ldd "$RIG_HOME/share/bin/thalweg-flow" | awk '/=> \// { print $3 }' | xargs install -D -t "$RIG_HOME/share/lib"
on m2 'cp --no-clobber lib/* "/usr/lib/$(uname -m)-linux-gnu"'
on m2 "$(block deploy/README.md 'A worker')"
on m2 'mkdir -m 777 /tmp/out; echo THALWEG_FLOW_ALLOW_DIRECTORY=/tmp/out >>/etc/thalweg/flow.env; systemctl restart thalweg-flow'
on m2 'thalweg-flow deploy --name files -' <<'SQL'
CREATE TABLE events (text STRING) WITH ('connector' = 'kafka', 'topic' = 'events', 'properties.bootstrap.servers' = 'localhost:9092',
  'scan.startup.mode' = 'earliest-offset', 'format' = 'raw');
CREATE TABLE files (text STRING) WITH ('connector' = 'filesystem', 'path' = '/tmp/out', 'format' = 'csv');
INSERT INTO files SELECT text FROM events;
SQL
eventually prints Read-only on m2 'journalctl -u thalweg-flow'
on m2 'printf "[Service]\nReadWritePaths=/tmp/out\n" >>/etc/systemd/system/thalweg-flow.service; systemctl daemon-reload'
restart_and_read() { on m2 'systemctl restart thalweg-flow; sleep 10; cat /tmp/out/*'; }
eventually prints one restart_and_read
[ "$(restart_and_read)" = one ]
ok "a job fails until it may write to /tmp, and its files then survive a restart"
