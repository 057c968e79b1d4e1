'use strict';
// Manifests, as a JSON list on standard input, against the schemas of Kubernetes and of the Prometheus Operator:
// first their values, then, as those let unknown fields pass, their fields as TypeScript's compiler knows them.

const fs = require('node:fs');
const path = require('node:path');
const ts = require('typescript');

const manifests = JSON.parse(fs.readFileSync(0, 'utf8'));
const places = manifests.map((m) => {
  const operator = m.apiVersion.startsWith('monitoring.coreos.com/');
  return `${operator ? '@kubernetes-models/prometheus-operator' : 'kubernetes-models'}/${m.apiVersion}`;
});

manifests.forEach((manifest, i) => {
  const Model = require(places[i])[manifest.kind];
  new Model(manifest).validate(); // throws, naming the field
});

const program = manifests.map(({ apiVersion, kind, ...rest }, i) =>
  `import { ${kind} as Kind${i} } from '${places[i]}/${kind}';\nnew Kind${i}(${JSON.stringify(rest, null, 1)});\n`).join('');
const file = path.join(process.env.NODE_PATH, '..', 'manifests.ts'); // it is never written
const options = {
  noEmit: true, skipLibCheck: true, strict: true, types: [], target: ts.ScriptTarget.ES2020,
  module: ts.ModuleKind.CommonJS, moduleResolution: ts.ModuleResolutionKind.Node10,
};
const host = ts.createCompilerHost(options);
const { readFile, fileExists, getSourceFile } = host;
host.readFile = (name) => (name === file ? program : readFile(name));
host.fileExists = (name) => name === file || fileExists(name);
host.getSourceFile = (name, ...rest) =>
  (name === file ? ts.createSourceFile(name, program, ...rest) : getSourceFile(name, ...rest));
const faults = ts.getPreEmitDiagnostics(ts.createProgram([file], options, host));
if (faults.length > 0) {
  console.error(ts.formatDiagnostics(faults, { getCanonicalFileName: (f) => f, getCurrentDirectory: () => '', getNewLine: () => '\n' }));
  process.exit(1);
}
