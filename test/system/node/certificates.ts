/** Makes the certificates of the samples with OpenSSL. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { $ } from 'bun'

const caConfig = `[ca]
default_ca = own
[own]
database = index
new_certs_dir = .
certificate = ca.crt
private_key = ca.key
rand_serial = yes
unique_subject = no
default_md = sha256
default_days = 2
default_crl_days = 2
copy_extensions = copy
policy = names
[names]
commonName = supplied
`
const ecKey = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256']
const localNames = 'subjectAltName=DNS:localhost,IP:127.0.0.1'
const longAgo = ['-startdate', '20200101000000Z', '-enddate', '20200102000000Z']

export type Certificates = Awaited<ReturnType<typeof makeCertificates>>

export async function makeCertificates(dir: string) {
  const openssl = (...args: string[]) => $`openssl ${args}`.cwd(dir).quiet()
  const read = (name: string) => readFileSync(join(dir, name), 'utf8')
  const pairOf = (name: string) => ({ cert: read(`${name}.crt`), key: read(`${name}.key`) })
  const request = (name: string, ...args: string[]) =>
    openssl('req', '-nodes', '-subj', `/CN=${name}`, '-keyout', `${name}.key`, ...args)
  const asCa = (...args: string[]) => openssl('ca', '-batch', '-config', 'ca.cnf', ...args)

  async function selfSign(name: string) {
    await request(name, ...ecKey, '-x509', '-addext', localNames, '-out', `${name}.crt`)
    return pairOf(name)
  }
  async function issue(name: string, extension: string, key = ecKey, dates: string[] = []) {
    await request(name, ...key, '-addext', extension, '-out', 'request')
    await asCa('-notext', '-in', 'request', '-out', `${name}.crt`, ...dates)
    return pairOf(name)
  }

  writeFileSync(join(dir, 'ca.cnf'), caConfig)
  writeFileSync(join(dir, 'index'), '')
  const pairs = {
    ca: (await selfSign('ca')).cert,
    stranger: await selfSign('stranger'),
    server: await issue('server', localNames),
    rsa: await issue('rsa', localNames, ['-newkey', 'rsa:2048']),
    expired: await issue('expired', localNames, ecKey, longAgo),
    otherName: await issue('other', 'subjectAltName=DNS:other.test'),
    client: await issue('client', 'extendedKeyUsage=clientAuth'),
  }
  await asCa('-revoke', 'server.crt')
  await asCa('-revoke', 'client.crt')
  const client = ['-in', 'client.crt', '-inkey', 'client.key']
  const pfx = await openssl('pkcs12', '-export', ...client, '-passout', 'pass:secret')
  return {
    ...pairs,
    /** Revokes `server` and `client`. */
    crl: (await asCa('-gencrl')).text(),
    clientPfx: pfx.stdout.toString('base64'),
  }
}
