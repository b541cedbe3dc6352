import ejs from 'ejs'
import Handlebars from 'handlebars'
import { failure, sample } from './support/observe.js'

const hostile = { name: `<a href="x">'&` }

export default sample({
  handlebarsEscapes: () => Handlebars.compile('{{name}} {{{name}}}')(hostile),
  handlebarsHidesPrototype: () =>
    Handlebars.compile('[{{name.constructor.name}}]')(hostile, {
      allowProtoMethodsByDefault: false,
    }),
  handlebarsStrict: () => failure(() => Handlebars.compile('{{a.b}}', { strict: true })({})),
  ejsEscapes: () => ejs.render('<%= await name %>', hostile, { async: true }),
  ejsUnknownVariable: () =>
    failure(
      () => ejs.render('\n<%= missing %>'),
      error => [error.name, error.message.split('\n')[0]],
    ),
  ejsSyntaxError: () => failure(() => ejs.render('<% if ( %>')),
})
