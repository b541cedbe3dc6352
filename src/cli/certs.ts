import type { Command } from 'commander'
import { examples } from './options.ts'
import { type Host, runs } from './session.ts'
import { formatTable } from './table.ts'

interface WireCertificate {
  readonly names: readonly string[]
  readonly source: string
  readonly expires_at?: string
  readonly next_order_at?: string
  readonly error?: string
}

const path = '/fnd/v1/certificates'

export function addCerts(program: Command, host: Host): void {
  const certs = program.command('certs').description('the certificates with which fnd serves HTTPS')
  examples(certs, [['fnd certs', 'list them']])
  const list = certs
    .command('list', { isDefault: true })
    .alias('ls')
    .description('list certificates, when they expire, and why an order failed')
    .action(
      runs(host, async session => {
        const { items } = (await session.client.json('GET', path)) as { items: WireCertificate[] }
        await session.print(items, () => textOf(items))
      }),
    )
  examples(list, [['fnd certs list --json', 'for a script']])
  const renew = certs
    .command('renew')
    .description('order a certificate by ACME now')
    .argument('<host>', 'its host name')
    .action(
      runs(host, async (session, name: string) => {
        await session.client.json('POST', `${path}/${encodeURIComponent(name)}/renew`)
        await session.print({ name }, () => `ordering a certificate for ${name}; see: fnd certs`)
      }),
    )
  examples(renew, [['fnd certs renew shop.example.com', 'after its DNS record was corrected']])
}

function textOf(items: readonly WireCertificate[]): string {
  if (items.length === 0) return 'TLS is off; start the server with --acme or --tls-cert'
  const rows = items.map(one => [
    one.names.join(', '),
    one.source,
    one.expires_at ?? 'not issued',
    one.next_order_at ?? '-',
  ])
  const errors = items.flatMap(({ names, error }) =>
    error ? `\n${names.join(', ')}: ${error}` : [],
  )
  return [formatTable(['NAMES', 'SOURCE', 'EXPIRES', 'NEXT ORDER'], rows), ...errors].join('\n')
}
