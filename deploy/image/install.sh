#!/bin/bash
# Creates the paths of Kafka's images that services rely on.
set -euo pipefail
here=$(dirname "$0")

script() { printf '#!/bin/bash\n%s\n' "$2" | install -D /dev/stdin "$1"; }

mkdir -p /opt/kafka/bin /opt/bitnami/kafka/bin
tools=$(/opt/ottla/bin/python -c 'from ottla_server.container import tools; print(*tools.TOOLS, *tools.REPLACED)')
for name in kafka-server-start $tools; do
  for path in /usr/bin/"$name" {/usr,/opt/kafka,/opt/bitnami/kafka}/bin/"$name".sh; do
    [ -e "$path" ] || ln -s "$here/tool" "$path"
  done
done
for name in nc netstat; do
  [ -e /usr/bin/$name ] || ln -s "$here/$name.py" /usr/bin/$name
done
# Bytecode without columns is smaller. They only underline a traceback.
/opt/ottla/bin/python -I -X no_debug_ranges "$here/precompile.py"

for path in /etc/{kafka,confluent}/docker/launch {,/opt/bitnami/scripts/kafka}/run.sh \
  /usr/bin/start-kafka.sh; do
  script "$path" 'exec kafka-server-start "$@"'
done
for path in {,/opt/bitnami/scripts/kafka}/entrypoint.sh /__cacert_entrypoint.sh; do
  script "$path" 'exec "$@"'
done
# Testcontainers and many services edit these steps before they run them.
for folder in /etc/{kafka,confluent}/docker; do
  for step in bash-config configure ensure; do
    script "$folder/$step" '# Ottla does not need this step.'
  done
  script "$folder/run" "$folder/configure && $folder/ensure && exec $folder/launch"
done
for path in /opt/bitnami/scripts/kafka/setup.sh /usr/bin/create-topics.sh; do
  script "$path" '# Ottla does this step when it starts.'
done
install -d /etc/kafka/secrets
for path in {/etc/kafka,/opt/{,bitnami/}kafka/config}/{,kraft/}server.properties \
  /etc/kafka/kafka.properties; do
  install -D -m 644 /dev/null "$path"
done
chown -R ottla:ottla /etc/kafka /etc/confluent /opt/kafka/config /opt/bitnami/kafka/config

# A new named volume inherits this mode, so a service may run as any user. The node's own folder
# on the volume is private.
install -d -m 1777 /var/lib/kafka{,/data} /bitnami/kafka{,/data} /tmp/{kraft-combined,kafka}-logs \
  {,/opt}/kafka/{data,logs,kafka-logs} /kafka
# Testcontainers for Rust writes its script there.
chmod 1777 /opt/kafka
