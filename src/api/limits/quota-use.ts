/** Shows how much of their memory quotas apps use. */
import { Elysia } from 'elysia'
import type { Guard } from '../access/guard.ts'
import { jsonResponse } from '../objects/json.ts'
import { responses, adminSecurity as security } from '../openapi-parts.ts'

export interface WireQuotaUse {
  readonly app_id: string
  readonly node: number
  readonly used_mb: number
}

export function quotaUseApi(guard: Pick<Guard, 'visitOf'>, gather: () => Promise<WireQuotaUse[]>) {
  return new Elysia().get(
    '/fnd/v1/quota-use',
    async ({ request }) => {
      const { appId } = guard.visitOf(request)
      const items = (await gather()).filter(one => appId === undefined || one.app_id === appId)
      return jsonResponse({ items: items.sort((a, b) => a.node - b.node) })
    },
    {
      detail: {
        tags: ['Apps'],
        security,
        summary: 'Get the memory that apps with a quota use',
        description: 'One item for each such app on each responding node where it holds memory.',
        responses: responses({ 200: { description: '`items` of `app_id`, `node` and `used_mb`' } }),
      },
    },
  )
}
