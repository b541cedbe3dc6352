/** The names of points and objects. Anything else in the bucket is not fnd's, and is left alone. */

export interface PointName {
  readonly name: string
  readonly number: number
  readonly createdMs: number
  readonly isComplete: boolean
}

export const ownerName = 'owner'
export const manualFolder = 'manual/'

const pointPattern = /^points\/(\d{10})-([\d-]{10}T\d\d)(\d\d)(\d\d\.\d{3}Z)(\.incomplete)?$/

export function namePoint(number: number, createdMs: number, isComplete: boolean): PointName {
  const time = new Date(createdMs).toISOString().replaceAll(':', '')
  const name = `points/${String(number).padStart(10, '0')}-${time}${isComplete ? '' : '.incomplete'}`
  return { name, number, createdMs, isComplete }
}

/** Returns them oldest first. */
export function parsePoints(names: Iterable<string>): PointName[] {
  return [...new Set(names)].sort().flatMap(name => {
    const [, number, hour, minute, second, suffix] = pointPattern.exec(name) ?? []
    const createdMs = Date.parse(`${hour}:${minute}:${second}`)
    if (number === undefined || Number.isNaN(createdMs)) return []
    return { name, number: Number(number), createdMs, isComplete: suffix === undefined }
  })
}

/** Points are never changed, so an object of its own says that one is manual. */
export function nameManualMark(number: number): string {
  return `${manualFolder}${number}`
}

export function parseManualMarks(names: Iterable<string>): number[] {
  return [...names].flatMap(name => /^manual\/(\d{1,9})$/.exec(name)?.[1] ?? []).map(Number)
}

export function nameObject(id: string, number: number): string {
  return `objects/${id}-${number}`
}

export function parseObject(name: string): { id: string; number: number } | undefined {
  const [, id, number] = /^objects\/([0-9a-f]{32})-(\d{1,9})$/.exec(name) ?? []
  return id === undefined ? undefined : { id, number: Number(number) }
}
