// The locations of errors, read from the excerpts in which the server reports them:
//
//     error: Expected expression
//     at *query*:2:13
//       |
//     2 |   foo.bar + )
//       |             ^

export interface Problem {
  message: string;
  from: number;
  to: number;
}

const LOCATION = /^at (.+):(\d+):(\d+)\n *\|\n(?: *\d+ \|.*\n *\| *(\^+))?/gm;

/**
 * Return the errors that `summary` locates in `text`, whose name is "*query*" or a file name.
 * An error inside a function is located at the call.
 */
export function findProblems(summary: string, name: string, text: string): Problem[] {
  const lines = text.split("\n");
  return summary.split(/^(?=error: )/m).flatMap((block) => {
    const location = [...block.matchAll(LOCATION)].find((found) => found[1] === name);
    const index = Number(location?.[2]) - 1;
    const line = lines[index];
    if (!block.startsWith("error: ") || !location || line === undefined) return [];
    const start = lines.slice(0, index).reduce((sum, each) => sum + each.length + 1, 0);
    const from = start + Number(location[3]) - 1;
    const to = location[4] ? from + location[4].length : start + line.length;
    return [{ message: block.slice("error: ".length).split(/\nat /)[0]!, from, to }];
  });
}
