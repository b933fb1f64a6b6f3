/** Path of the program `hstream-server`. Throws an error that says what to do if there is none for this system. */
export declare function binary(): string
