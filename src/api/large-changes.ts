/** Keeps a change of many objects from holding the event loop, which serves every app. */

/** A step for fewer objects takes about 10 ms. */
const manyObjectsMin = 25

/** Lets other work run between the steps of a large change. */
export async function yieldIfLarge(objects: readonly unknown[]): Promise<void> {
  if (objects.length >= manyObjectsMin) await Bun.sleep(1)
}
