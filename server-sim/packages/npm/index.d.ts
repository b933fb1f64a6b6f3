/** Returns the path of the `hstream-server` executable. Throws if none is installed for this platform. */
export declare function binary(): string
