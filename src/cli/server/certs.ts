import type { Command } from 'commander'
import type { WireCertificate } from '../../wire/cluster.ts'
import { addExamples } from '../options.ts'
import { type Host, withSession } from '../session.ts'
import { formatTable } from '../table.ts'

export function addCerts(program: Command, host: Host): void {
  const certs = program
    .command('certs')
    .description("list and renew the server's HTTPS certificates")
  addExamples(certs, [['fnd certs', 'list the certificates']])
  const list = certs
    .command('list', { isDefault: true })
    .alias('ls')
    .description('list certificates with their expiry dates and ACME errors')
    .action(
      withSession(host, async session => {
        const { items } = await session.client.request('GET /fnd/v1/certificates')
        await session.print(items, () => textOf(items))
      }),
    )
  addExamples(list, [['fnd certs list --json', 'for scripts']])
  const renew = certs
    .command('renew')
    .description('order a new ACME certificate now')
    .argument('<host>', 'host name of the certificate')
    .action(
      withSession(host, async (session, name: string) => {
        await session.client.request('POST /fnd/v1/certificates/:name/renew', { name })
        await session.print({ name }, () => `ordering a certificate for ${name}; see: fnd certs`)
      }),
    )
  addExamples(renew, [['fnd certs renew shop.example.com', 'after its DNS record was corrected']])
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
