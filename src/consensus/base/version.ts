/** The version of the package. test/system/deploy/files.slow.test.ts compares it with package.json. */
export const VERSION = '0.8.0'
