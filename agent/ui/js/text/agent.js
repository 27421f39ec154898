/** Texts of the page about the templates and containers of our agent. */

import { h } from '../dom.js';
import { texts } from '../i18n.js';

export const say = texts({
  elsewhere: (/** @type {string} */ datacenter) => ({ en: `This agent is in the datacenter ${datacenter}`, zh: `此 Agent 位于数据中心 ${datacenter}` }),
  release: { en: 'Release', zh: '版本' },
  datacenter: { en: 'Datacenter', zh: '数据中心' },
  ports: { en: 'Ports', zh: '端口' },

  // Templates
  templates: { en: 'Templates', zh: '模板' },
  noTemplates: {
    en: ['This agent renders no templates. Add a ', h('code', 'template'), ' block or ', h('code', 'template_dirs'), ' to its settings.'],
    zh: ['此 Agent 未渲染任何模板。可在其配置中添加 ', h('code', 'template'), ' 块或 ', h('code', 'template_dirs'), '。'],
  },
  current: { en: 'Up to date', zh: '已是最新' },
  waiting: { en: 'Waiting for data', zh: '等待数据' },
  failed: { en: 'Failed', zh: '失败' },
  lastKnown: { en: 'Rendered from last known data, because no server could be reached.', zh: '因无法连接服务器，已使用最后已知的数据渲染。' },
  source: { en: 'Template', zh: '模板文件' },
  reads: { en: 'Reads', zh: '读取' },
  rendered: { en: 'Rendered', zh: '上次渲染' },
  changed: { en: 'File changed', zh: '文件更新' },
  check: { en: 'Check command', zh: '检查命令' },
  reload: { en: 'Reload command', zh: '重载命令' },
  exitCode: (/** @type {number | null} */ code) => (code === null
    ? { en: 'Did not finish', zh: '未正常结束' }
    : { en: `Exit code ${code}`, zh: `退出码 ${code}` }),

  // Containers
  containers: { en: 'Containers', zh: '容器' },
  containersOff: {
    en: ['This agent registers no containers. The setting ', h('code', 'containers'), ' switches this on.'],
    zh: ['此 Agent 未注册容器。可通过配置项 ', h('code', 'containers'), ' 启用。'],
  },
  noContainers: { en: 'No container is running.', zh: '没有正在运行的容器。' },
  noDocker: (/** @type {string} */ socket) => ({ en: [h('code', socket), ' cannot be reached: '], zh: ['无法连接 ', h('code', socket), '：'] }),
  registered: { en: 'Registered', zh: '已注册' },
  ignored: { en: 'Ignored', zh: '已忽略' },
  refused: { en: 'Refused', zh: '已拒绝' },
});
