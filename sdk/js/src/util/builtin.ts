interface Process {
  getBuiltinModule?(name: string): unknown;
}

/** Returns one of Node's modules, or undefined on other platforms. Bundlers see no import. */
export function builtinModule<T>(name: string): T | undefined {
  return (globalThis as { process?: Process }).process?.getBuiltinModule?.(name) as T | undefined;
}
