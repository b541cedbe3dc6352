/** The certificates of the TLS listener. Keys never leave the nodes. */
import { FndError } from '../../base/errors.ts'
import type { Audit } from '../../store/state/kinds/access/audit.ts'
import type { CertificateStatus } from '../../tls/health.ts'
import type { WireCertificate, WireMissingCertificate } from '../../wire/operations/cluster.ts'
import type { AdminDeps } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse } from '../objects/json.ts'

export interface Certificates {
  list(): readonly CertificateStatus[]
  /** Lists the names of a function that have no valid certificate, and retries their orders. */
  request(fnId: string): Promise<WireMissingCertificate[]>
  /** Makes the next ACME order due immediately. */
  renew(name: string, audit?: Audit): Promise<void>
}

function toWire({ names, source, notAfterMs, dueMs, error }: CertificateStatus): WireCertificate {
  return {
    names,
    source,
    ...(notAfterMs === undefined ? {} : { expires_at: new Date(notAfterMs).toISOString() }),
    ...(dueMs === undefined ? {} : { next_order_at: new Date(dueMs).toISOString() }),
    ...(error === '' ? {} : { error }),
  }
}

/** `certificates` is undefined without TLS. */
export function certificatesApi(
  certificates: Certificates | undefined,
  guard: AdminDeps['guard'],
): RouteHandlers {
  return {
    'GET /fnd/v1/certificates': () =>
      jsonResponse({ items: certificates?.list().map(toWire) ?? [] }),
    'POST /fnd/v1/fns/:fn_id/certificates': async ({ params }) =>
      jsonResponse({ items: (await certificates?.request(params.fn_id)) ?? [] }),
    'POST /fnd/v1/certificates/:name/renew': async ({ params, request }) => {
      if (certificates === undefined) throw new FndError('certificate-not-found')
      await certificates.renew(params.name.toLowerCase(), guard.adminRequestOf(request).audit())
      return new Response(null, { status: 204 })
    },
  }
}
