// Jest's Node.js environment, with an ordinary global object. By default, every access to a global variable such
// as Math or Buffer in Jest's sandbox calls into C++, which makes computation-heavy tests several times slower.
'use strict';
const vm = require('node:vm');
const { TestEnvironment } = require('jest-environment-node');

module.exports = class extends TestEnvironment {
  // Jest has no option for the kind of context, so vm.createContext is replaced while Jest creates the context.
  constructor(...args) {
    const { createContext } = vm;
    vm.createContext = () => createContext(vm.constants.DONT_CONTEXTIFY);
    try {
      super(...args);
    } finally {
      vm.createContext = createContext;
    }
  }
};
