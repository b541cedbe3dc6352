/** The certificates of the TLS listener. Keys never leave the nodes. */

import { Elysia, t } from 'elysia'
import { FndError } from '../../base/errors.ts'
import type { Audit } from '../../store/state/kinds/audit.ts'
import type { CertificateStatus } from '../../tls/health.ts'
import type { AdminDeps } from '../admin.ts'
import { jsonResponse } from '../objects/json.ts'
import { responses, adminSecurity as security } from '../openapi-parts.ts'

export interface Certificates {
  list(): readonly CertificateStatus[]
  /** Makes the next ACME order due immediately. */
  renew(name: string, audit?: Audit): Promise<void>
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

/** `certificates` is undefined without TLS. */
export function certificatesApi(certificates: Certificates | undefined, guard: AdminDeps['guard']) {
  const detail = { tags: ['Cluster'], security }
  const listed = { description: 'The certificates', content: { 'application/json': { schema } } }
  return new Elysia()
    .get(
      '/fnd/v1/certificates',
      () => jsonResponse({ items: certificates?.list().map(toWire) ?? [] }),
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
      async ({ params, request }) => {
        if (certificates === undefined) throw new FndError('certificate-not-found')
        await certificates.renew(params.name.toLowerCase(), guard.visitOf(request).audit())
        return new Response(null, { status: 204 })
      },
      {
        parse: 'none',
        params: t.Object({ name: t.String() }),
        detail: {
          ...detail,
          summary: 'Renew an ACME certificate now',
          responses: responses({ 204: { description: 'The renewal is scheduled' } }, 404, 503),
        },
      },
    )
}
