// The ES module entry point. It shares its classes and native library with the CommonJS one.
export * from './index.js'
// The same object as a default import of the CommonJS entry point.
export { default } from './index.js'
