import type { Machine } from './machine.ts'

/** Starts Pebble as the CA of the machine's fnd, and points the names at the machine. */
export async function replaceLetsEncrypt(
  machine: Machine,
  names: readonly string[],
): Promise<void> {
  const pebble = {
    listenAddress: '127.0.0.1:14000',
    managementListenAddress: '127.0.0.1:15000',
    httpPort: 80,
    certificate: '/etc/pebble.pem',
    privateKey: '/root/pebble.key',
  }
  await machine.put('/usr/bin/pebble')
  await machine.write('pebble.json', JSON.stringify({ pebble }))
  await machine.run(`
    echo 127.0.0.1 ${names.join(' ')} >> /etc/hosts
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout pebble.key \\
      -out /etc/pebble.pem -subj /CN=pebble -addext subjectAltName=IP:127.0.0.1
    systemd-run -E PEBBLE_VA_NOSLEEP=1 ./pebble -config /root/pebble.json
    curl -fsS --retry 120 --retry-delay 1 --retry-connrefused --cacert /etc/pebble.pem \\
      -o root.pem https://127.0.0.1:15000/roots/0
    echo 'cacert = /root/root.pem' > .curlrc
    mkdir -p /etc/fnd
    echo FND_ACME_DIRECTORY=https://127.0.0.1:14000/dir >> /etc/fnd/fnd.env
    echo FND_ACME_CA_FILE=/etc/pebble.pem >> /etc/fnd/fnd.env`)
}
