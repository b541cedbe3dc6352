/**
 * Creates the certificates of a cluster: one CA, and one certificate for each node. The ASN.1
 * library that encodes them is loaded on first use, since most starts create none. The runtime's
 * TLS library reads and verifies them.
 */
import { createHash, createPublicKey, generateKeyPairSync, randomBytes, sign } from 'node:crypto'
import type { Extension } from '@peculiar/asn1-x509'
import { nodeUri, type PeerName, tlsName } from '../link/identity.ts'

const dayMs = 24 * 60 * 60 * 1000

/** Certificates are backdated by this much, since members' clocks may differ. */
export const backdatedMs = dayMs

/** Default lifetime of a node's certificate. */
export const nodeCertificateLifetimeMs = 90 * dayMs

/** The CA outlives the machines; nothing renews it. */
const caLifetimeMs = 100 * 365 * dayMs

/** The CA's certificate and private key, as PEM. */
export interface CaKeyPair {
  readonly certificate: string
  readonly key: string
}

export interface KeyPair {
  /** PEM, SubjectPublicKeyInfo. */
  readonly publicKey: string
  /** PEM, PKCS #8. */
  readonly privateKey: string
}

/** ECDSA on P-256: small, quick to make, and understood by everything that speaks TLS. */
export function makeKeyPair(): KeyPair {
  return generateKeyPairSync('ec', {
    namedCurve: 'P-256',
    publicKeyEncoding: { type: 'spki', format: 'pem' },
    privateKeyEncoding: { type: 'pkcs8', format: 'pem' },
  })
}

export async function createCa(clusterId: string, nowMs: number): Promise<CaKeyPair> {
  const { publicKey, privateKey } = makeKeyPair()
  const certificate = await issue({
    subject: caName(clusterId),
    issuer: caName(clusterId),
    publicKey,
    signingKey: privateKey,
    isCa: true,
    fromMs: nowMs - backdatedMs,
    untilMs: nowMs + caLifetimeMs,
  })
  return { certificate, key: privateKey }
}

export interface NodeRequest extends PeerName {
  /** PEM of the node's own public key. */
  readonly publicKey: string
  readonly nowMs: number
  readonly lifetimeMs: number
}

/** Returns PEM. Throws if the public key is malformed or not on P-256. */
export function issueNodeCertificate(ca: CaKeyPair, request: NodeRequest): Promise<string> {
  const { clusterId, nodeId, nowMs, lifetimeMs } = request
  const key = createPublicKey(request.publicKey)
  if (key.asymmetricKeyDetails?.namedCurve !== 'prime256v1') {
    throw new TypeError('the public key is not an ECDSA key on P-256')
  }
  return issue({
    subject: `fnd node ${nodeId}`,
    issuer: caName(clusterId),
    publicKey: request.publicKey,
    signingKey: ca.key,
    isCa: false,
    uri: nodeUri({ clusterId, nodeId }),
    fromMs: nowMs - backdatedMs,
    untilMs: nowMs + lifetimeMs,
  })
}

/** Includes the cluster id, so that two CAs are never confused. */
function caName(clusterId: string): string {
  return `fnd cluster ${clusterId}`
}

interface CertificateSpec {
  readonly subject: string
  readonly issuer: string
  readonly publicKey: string
  readonly signingKey: string
  readonly isCa: boolean
  readonly uri?: string
  readonly fromMs: number
  readonly untilMs: number
}

type Asn1 = typeof import('@peculiar/asn1-x509')
type Schema = typeof import('@peculiar/asn1-schema')

/** ecdsa-with-SHA256 (RFC 5758), and commonName (X.520). */
const signatureOid = '1.2.840.10045.4.3.2'
const commonNameOid = '2.5.4.3'

async function issue(spec: CertificateSpec): Promise<string> {
  const [x509, schema] = await Promise.all([
    import('@peculiar/asn1-x509'),
    import('@peculiar/asn1-schema'),
  ])
  const { AsnConvert } = schema
  const publicKey = AsnConvert.parse(derOf(spec.publicKey), x509.SubjectPublicKeyInfo)
  const signature = new x509.AlgorithmIdentifier({ algorithm: signatureOid })
  const certificate = new x509.TBSCertificate({
    version: x509.Version.v3,
    serialNumber: serialNumber(),
    signature,
    issuer: nameOf(x509, spec.issuer),
    subject: nameOf(x509, spec.subject),
    validity: new x509.Validity({
      notBefore: new Date(spec.fromMs),
      notAfter: new Date(spec.untilMs),
    }),
    subjectPublicKeyInfo: publicKey,
    extensions: new x509.Extensions(extensionsOf(x509, schema, spec)),
  })
  const body = AsnConvert.serialize(certificate)
  const signed = new x509.Certificate({
    tbsCertificate: certificate,
    signatureAlgorithm: signature,
    signatureValue: bufferOf(sign('sha256', new Uint8Array(body), spec.signingKey)),
  })
  return pemOf(new Uint8Array(AsnConvert.serialize(signed)))
}

/** Positive, minimal and unpredictable (RFC 5280 §4.1.2.2). */
function serialNumber(): ArrayBuffer {
  const bytes = randomBytes(16)
  bytes[0] = ((bytes[0] ?? 0) & 0x3f) | 0x40
  return bufferOf(bytes)
}

function nameOf(x509: Asn1, text: string) {
  const value = new x509.AttributeValue({ utf8String: text })
  const attribute = new x509.AttributeTypeAndValue({ type: commonNameOid, value })
  return new x509.Name([new x509.RelativeDistinguishedName([attribute])])
}

function extensionsOf(
  x509: Asn1,
  { AsnConvert, OctetString }: Schema,
  spec: CertificateSpec,
): Extension[] {
  const extension = (extnID: string, value: unknown, critical = false) =>
    new x509.Extension({
      extnID,
      critical,
      extnValue: new OctetString(AsnConvert.serialize(value)),
    })
  const { KeyUsageFlags } = x509
  if (spec.isCa) {
    const keyId = new x509.SubjectKeyIdentifier(keyIdOf(spec.publicKey))
    const use = new x509.KeyUsage(KeyUsageFlags.keyCertSign | KeyUsageFlags.cRLSign)
    const constraints = new x509.BasicConstraints({ cA: true, pathLenConstraint: 0 })
    return [
      extension(x509.id_ce_basicConstraints, constraints, true),
      extension(x509.id_ce_keyUsage, use, true),
      extension(x509.id_ce_subjectKeyIdentifier, keyId),
    ]
  }
  const names = new x509.SubjectAlternativeName([
    new x509.GeneralName({ dNSName: tlsName }),
    new x509.GeneralName({ uniformResourceIdentifier: spec.uri ?? '' }),
  ])
  const keyIdentifier = new x509.KeyIdentifier(keyIdOf(spec.signingKey))
  const uses = new x509.ExtendedKeyUsage([x509.id_kp_serverAuth, x509.id_kp_clientAuth])
  return [
    extension(x509.id_ce_basicConstraints, new x509.BasicConstraints({ cA: false }), true),
    extension(x509.id_ce_keyUsage, new x509.KeyUsage(KeyUsageFlags.digitalSignature), true),
    extension(x509.id_ce_extKeyUsage, uses),
    extension(x509.id_ce_subjectAltName, names),
    extension(
      x509.id_ce_authorityKeyIdentifier,
      new x509.AuthorityKeyIdentifier({ keyIdentifier }),
    ),
  ]
}

/** DER of the public key, given the PEM of either key of a pair. */
function derOf(pem: string): Buffer {
  return createPublicKey(pem).export({ type: 'spki', format: 'der' })
}

/** Length of an uncompressed P-256 point, which is the last part of the key's DER encoding. */
const pointBytes = 65

/** RFC 7093 §2: the leftmost 160 bits of the SHA-256 of the key. */
function keyIdOf(pem: string): ArrayBuffer {
  const hash = createHash('sha256').update(derOf(pem).subarray(-pointBytes)).digest()
  return bufferOf(hash.subarray(0, 20))
}

/** The library reads whole `ArrayBuffer`s, and a `Buffer` may be a view into a shared pool. */
function bufferOf(bytes: Uint8Array): ArrayBuffer {
  return new Uint8Array(bytes).buffer
}

function pemOf(der: Uint8Array): string {
  const lines =
    Buffer.from(der)
      .toString('base64')
      .match(/.{1,64}/g) ?? []
  return `-----BEGIN CERTIFICATE-----\n${lines.join('\n')}\n-----END CERTIFICATE-----\n`
}
