/** The content that an element accepts. */
export type Content = Node | string | number | null | undefined | Content[]
