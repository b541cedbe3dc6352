import type { WireCertificate } from '../../wire/operations/cluster.ts'
import { formatTable } from '../output/table.ts'
import type { CliCommand } from '../session.ts'

export function addCerts(program: CliCommand): void {
  const certs = program
    .command('certs')
    .description("list and renew the server's HTTPS certificates")
    .example('fnd certs', 'list the certificates')
  certs
    .command('list', { isDefault: true })
    .alias('ls')
    .description('list certificates with their expiry dates and ACME errors')
    .example('fnd certs list --json', 'for scripts')
    .run(async session => {
      const { items } = await session.client.request('GET /fnd/v1/certificates')
      await session.print(items, () => textOf(items))
    })
  certs
    .command('renew')
    .description('order a new ACME certificate now')
    .argument('<host>', 'host name of the certificate')
    .example('fnd certs renew shop.example.com', 'after its DNS record was corrected')
    .run(async (session, name: string) => {
      await session.client.request('POST /fnd/v1/certificates/:name/renew', { name })
      await session.print({ name }, () => `ordering a certificate for ${name}; see: fnd certs`)
    })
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
