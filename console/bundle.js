// The bundler of the web console. Usage: node bundle.js FOLDER
//
// It writes the files that faunadb/api/endpoints/console.py serves, each with a compressed copy.

import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { gzipSync } from "node:zlib";

import { build } from "esbuild";

const folder = process.argv[2];

/** Return the license of every package that contributes code to the bundle. */
function licenses(inputs) {
  const folders = inputs.flatMap(
    (path) => path.match(/^.*node_modules\/(@[^/]+\/)?[^/]+/)?.[0] ?? [],
  );
  const notices = [...new Set(folders)].sort().map((path) => {
    const { name, version } = JSON.parse(readFileSync(join(path, "package.json"), "utf8"));
    const file = readdirSync(path).find((each) => /^licen[sc]e/i.test(each));
    if (!file) throw new Error(`${name} has no license file, so it cannot be bundled.`);
    return `${name} ${version}\n\n${readFileSync(join(path, file), "utf8").trim()}\n`;
  });
  return ["The web console includes these libraries.\n", ...notices].join(`\n${"-".repeat(80)}\n`);
}

const { outputFiles, metafile } = await build({
  entryPoints: ["src/main.tsx", "src/styles/main.css", "src/index.html", "src/icon.svg"],
  entryNames: "[name]",
  loader: { ".html": "copy", ".svg": "copy" },
  outdir: folder,
  bundle: true,
  minify: true,
  format: "esm",
  target: "es2022",
  legalComments: "none",
  banner: { js: "/* The licenses of the bundled libraries are in licenses.txt. */" },
  metafile: true,
  write: false,
  logLevel: "warning",
});

const files = new Map(outputFiles.map((file) => [basename(file.path), file.contents]));
files.set("licenses.txt", licenses(Object.keys(metafile.inputs)));

rmSync(folder, { recursive: true, force: true });
mkdirSync(folder, { recursive: true });
for (const [name, content] of files) {
  writeFileSync(join(folder, name), content);
  writeFileSync(join(folder, `${name}.gz`), gzipSync(content, { level: 9 }));
}
