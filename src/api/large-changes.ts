/** Keeps a change of many objects from holding the event loop, which serves every app. */

/** A step for fewer objects takes about 10 ms. */
const manyObjectsMin = 25

/** Lets other work run between the steps of a large change. */
export async function yieldIfLarge(objects: readonly unknown[]): Promise<void> {
  if (objects.length >= manyObjectsMin) await Bun.sleep(1)
}

const objectsPerSlice = 250

/** Like `map`, but other work runs between the slices of a long list. */
export async function mapInSlices<T, R>(objects: readonly T[], map: (one: T) => R): Promise<R[]> {
  const results: R[] = []
  for (const one of objects) {
    if (results.push(map(one)) % objectsPerSlice === 0) await Bun.sleep(1)
  }
  return results
}
