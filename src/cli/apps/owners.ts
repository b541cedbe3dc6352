/** Lists what belongs to an app or a function for all of them, if a command names none. */
import type { WireApp, WireFn } from '../../wire/objects.ts'
import type { FndClient } from '../client.ts'
import { listApps, listFns } from '../objects.ts'
import { printTable } from '../output/table.ts'
import type { Session } from '../session.ts'

export interface NamedOwner {
  /** `app` or `app/function` */
  readonly path: string
  readonly app: WireApp
  readonly fn?: WireFn
}

export interface OwnedList<Owner, Item> {
  readonly heading: readonly string[]
  readonly empty: string
  itemsOf(owner: Owner): Promise<readonly Item[]> | readonly Item[]
  rowOf(item: Item): readonly string[]
}

/** Each app, followed by its functions. */
async function listOwners(client: FndClient): Promise<NamedOwner[]> {
  const [apps, fns] = await Promise.all([listApps(client), listFns(client)])
  const byApp = Map.groupBy(fns, fn => fn.app_id)
  return apps.flatMap(app => [
    { path: app.name, app },
    ...(byApp.get(app.id) ?? []).map(fn => ({ path: `${app.name}/${fn.name}`, app, fn })),
  ])
}

export async function printForAllOwners<Item extends object>(
  session: Session,
  list: OwnedList<NamedOwner, Item>,
): Promise<void> {
  await printForOwners(session, await listOwners(session.client), list)
}

/** Asks for one owner at a time, so that a long list does not burden the server. */
export async function printForOwners<Owner extends { readonly path: string }, Item extends object>(
  session: Session,
  owners: readonly Owner[],
  { heading, empty, itemsOf, rowOf }: OwnedList<Owner, Item>,
): Promise<void> {
  const items: (Item & { owner: string })[] = []
  for (const owner of owners) {
    for (const item of await itemsOf(owner)) items.push({ owner: owner.path, ...item })
  }
  const rows = items.map(item => [item.owner, ...rowOf(item)])
  await printTable(session, items, ['OWNER', ...heading], rows, empty)
}
