// Logs in as the user app, puts each key that it reads from standard input, and prints "OK" or the error.
'use strict';
const readline = require('readline');
const { Etcd3 } = require('etcd3');

const client = new Etcd3({ hosts: process.argv[2], auth: { username: 'app', password: process.env.APP_PASSWORD } });
readline.createInterface({ input: process.stdin })
  .on('line', (key) => client.put(key).value('v').then(() => console.log('OK'), (error) => console.log(error.message)))
  .on('close', () => client.close());
