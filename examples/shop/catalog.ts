// Shared by the functions. Each deploy uploads it with the code that imports it.
export const catalog = [
  { id: 'tea', price: 4 },
  { id: 'coffee', price: 6 },
]

export function findProduct(id: string | null) {
  return catalog.find(product => product.id === id)
}
