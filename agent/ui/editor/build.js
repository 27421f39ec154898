/** Writes `codemirror.js`, and `codemirror.txt` with the licences of the packages in it. `scripts/build-editor` runs this. */

import { readFile, writeFile } from 'node:fs/promises';

import { build } from 'esbuild';

const { metafile } = await build({
  entryPoints: ['src/main.js'],
  outfile: 'codemirror.js',
  bundle: true,
  format: 'esm',
  target: 'es2024',
  minify: true,
  lineLimit: 500,
  metafile: true,
  banner: { js: '/*! Built by scripts/build-editor. Contains CodeMirror; see codemirror.txt for copyrights and licences. */' },
});

const files = Object.keys(metafile.outputs['codemirror.js'].inputs);
const folders = new Set(files.flatMap((file) => /^node_modules\/(?:@[^/]+\/)?[^/]+/.exec(file) ?? []));
const notices = [];
for (const folder of [...folders].sort()) {
  const { name, version } = JSON.parse(await readFile(`${folder}/package.json`, 'utf8'));
  notices.push(`==== ${name}-${version} ====\n\n${(await readFile(`${folder}/LICENSE`, 'utf8')).trim()}\n`);
}
await writeFile('codemirror.txt', notices.join('\n'));
