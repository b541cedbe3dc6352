/** The certificates of the TLS listener. Keys never leave the nodes. */
import { Elysia, t } from 'elysia'
import { FndError } from '../../errors.ts'
import { responses, adminSecurity as security } from '../detail.ts'
import { jsonResponse } from '../objects/json.ts'

export interface CertificateStatus {
  readonly source: 'file' | 'acme'
  readonly names: readonly string[]
  readonly notAfterMs: number | undefined
  readonly dueMs: number | undefined
  readonly error: string
}

export interface Certificates {
  list(): readonly CertificateStatus[]
  /** Makes the next order due at once. */
  renew(name: string): Promise<void>
}

const schema = t.Object({
  items: t.Array(
    t.Object({
      names: t.Array(t.String()),
      source: t.String({ description: '`file` or `acme`.' }),
      expires_at: t.Optional(t.String({ description: 'Absent until it is issued.' })),
      next_order_at: t.Optional(t.String({ description: 'The next renewal or retry.' })),
      error: t.Optional(t.String({ description: 'Why the last order or reload failed.' })),
    }),
  ),
})

function toWire({ names, source, notAfterMs, dueMs, error }: CertificateStatus): object {
  return {
    names,
    source,
    ...(notAfterMs === undefined ? {} : { expires_at: new Date(notAfterMs).toISOString() }),
    ...(dueMs === undefined ? {} : { next_order_at: new Date(dueMs).toISOString() }),
    ...(error === '' ? {} : { error }),
  }
}

/** `certificates` gives undefined without TLS. The server puts this behind the admin token. */
export function certificatesApi(certificates: () => Certificates | undefined) {
  const detail = { tags: ['Cluster'], security }
  const listed = { description: 'The certificates', content: { 'application/json': { schema } } }
  return new Elysia()
    .get(
      '/fnd/v1/certificates',
      () => jsonResponse({ items: certificates()?.list().map(toWire) ?? [] }),
      {
        detail: {
          ...detail,
          summary: 'List TLS certificates',
          responses: responses({ 200: listed }),
        },
      },
    )
    .post(
      '/fnd/v1/certificates/:name/renew',
      async ({ params }) => {
        const all = certificates()
        if (all === undefined) throw new FndError('certificate-not-found')
        await all.renew(params.name.toLowerCase())
        return new Response(null, { status: 204 })
      },
      {
        parse: 'none',
        params: t.Object({ name: t.String() }),
        detail: {
          ...detail,
          summary: 'Order a certificate by ACME now',
          responses: responses({ 204: { description: 'The order is due' } }, 404, 503),
        },
      },
    )
}
