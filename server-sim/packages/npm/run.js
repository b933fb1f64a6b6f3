#!/usr/bin/env node
'use strict'
require('./spawn.js').run('hstream-server')
