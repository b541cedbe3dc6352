/** Describes the routes outside the admin API, for the OpenAPI document and the manual. */

export const invokeDetail = {
  tags: ['Invocation'],
  summary: 'Call a function by its id',
  description: 'The function receives the body and headers. Its response is streamed back.',
}

export const triggerDetail = {
  tags: ['Invocation'],
  summary: 'Call a function through its HTTP trigger',
  description:
    'The function receives the method, URL and headers as `Fn-Http-*`, and sets the status.',
}

export const v1RouteDetail = { tags: ['API v1'], summary: 'Call a route' }

export const openApiDetail = {
  tags: ['Node'],
  summary: 'Get the OpenAPI document',
  description: 'OpenAPI 3.1, generated from the schemas that validate requests.',
  responses: { 200: { description: 'The document' } },
}

export const docsDetail = {
  tags: ['Node'],
  summary: 'Get the API documentation page',
  description: 'Browse and try the API.',
  responses: { 200: { description: 'A page' } },
}

export const otherRoutes = {
  'POST /invoke/:fn_id': invokeDetail,
  'ALL /t/:app': triggerDetail,
  'ALL /t/:app/*': triggerDetail,
  'ALL /r/:app': v1RouteDetail,
  'ALL /r/:app/*': v1RouteDetail,
  'GET /fnd/openapi.json': openApiDetail,
  'GET /fnd/docs': docsDetail,
}
