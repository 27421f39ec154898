/** Editing keeps the form of a content, and formats are recognized. These tests need no browser. */

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { bytesOf, contentOf, formOf } from '../../agent/ui/js/code/content.js';
import { formatOf } from '../../agent/ui/js/code/format.js';
import { formatJson } from '../../agent/ui/js/code/indent.js';

const ENCODINGS = {
  'UTF-8': (text) => Buffer.from(text),
  'UTF-8 BOM': (text) => Buffer.from(`\ufeff${text}`),
  'UTF-16LE BOM': (text) => Buffer.from(`\ufeff${text}`, 'utf16le'),
  'UTF-16BE BOM': (text) => Buffer.from(`\ufeff${text}`, 'utf16le').swap16(),
};

test('an edited text keeps its encoding, its byte order mark and its line ends', () => {
  for (const [name, encode] of Object.entries(ENCODINGS)) {
    for (const [ends, before, after] of [
      ['LF', 'a: 中\nb: 1\nc: 😀\n', 'a: 中\nb: 2\nnew\nc: 😀\n'],
      ['CRLF', 'a: 中\r\nb: 1\r\nc', 'a: 中\r\nb: 2\r\nnew\r\nc'],
      ['CR', 'b: 1\r', 'b: 2\rnew\r'],
      ['CRLF + LF', 'x\nx\r\nb: 1\r\ny\r\nx\n', 'x\nx\r\nb: 2\r\nnew\r\ny\r\nx\n'],
    ]) {
      const content = contentOf(new Uint8Array(encode(before)));
      assert.equal(formOf(content), `${name}, ${ends}`);
      assert.doesNotMatch(content.text, /[\r\ufeff]/);
      assert.equal(bytesOf(content), content.bytes);
      assert.deepEqual(Buffer.from(bytesOf({ ...content, text: content.text.replace('b: 1', 'b: 2\nnew') })), encode(after));
    }
  }
});

test('other bytes are no text', () => {
  for (const bytes of [[0x63, 0xe9], [0x61, 0], [0xff, 0xfe, 0x61], [0xff, 0xfe, 0, 0xd8]]) {
    assert.equal(contentOf(Uint8Array.from(bytes)).text, undefined, String(bytes));
  }
});

test('the format is recognized', () => {
  for (const [key, text, format] of [
    ['a.json', 'x', 'json'], ['a.YML', '', 'yaml'], ['a.properties', '', 'properties'], ['a', '{"a": ', 'json'], ['a', '[1]', 'json'],
    ['a', '[section]\nx = 1', 'toml'], ['a', '# note\nx: 1\ny: 2', 'yaml'], ['a', 'a.b=1\nc=2', 'properties'], ['a', '<?xml version="1.0"?>', 'xml'],
    ['a', '10.0.0.7', 'text'], ['a', 'http://example.com:80/', 'text'], ['a', 'Hello, world', 'text'], ['a', 'aGk=\n', 'text'],
    ['a', '', 'text'], ['a', '\n'.repeat(400_000), 'text'],
  ]) assert.equal(formatOf(key, text), format, text);
});

test('indenting JSON changes only white space', () => {
  assert.equal(formatJson('{"a":[1,{}],"b":10000000000000000001}'), '{\n  "a": [\n    1,\n    {}\n  ],\n  "b": 10000000000000000001\n}\n');
  assert.ok(formatJson('['.repeat(100_000) + ']'.repeat(100_000)).length < 20_000_000);
});
