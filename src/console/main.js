// The frame around the pages: navigation, the keyboard, and whether the data is live.
import { messageOf } from './actions.js';
import { addressOf, currentAddress } from './address.js';
import { account, ApiError, loadSettings, settings } from './api.js';
import { byId, h, patch } from './dom.js';
import { electionsPage } from './elections.js';
import { capitalize, duration, time } from './format.js';
import { groupsPage } from './groups.js';
import { keysPage } from './keys.js';
import { locksPage } from './locks.js';
import { logPage } from './log.js';
import { showLogin } from './login.js';
import { overviewPage } from './overview.js';
import { refresh, startPolling, stopPolling } from './poll.js';
import { poolsPage } from './pools.js';
import { queuesPage } from './queues.js';
import { searchPage } from './search.js';
import { sessionsPage } from './sessions.js';
import { startTheme } from './theme.js';
import { commands, empty, link, mark, muted } from './widgets.js';

/** @type {Record<string, Page>} */
const PAGES = {
	overview: overviewPage,
	locks: locksPage,
	elections: electionsPage,
	groups: groupsPage,
	pools: poolsPage,
	queues: queuesPage,
	sessions: sessionsPage,
	keys: keysPage,
	log: logPage,
	search: searchPage,
};

const searchField = /** @type {HTMLInputElement} */ (byId('search-text'));
/** The last view that was loaded. @type {{hash: string, page: string, name?: string, view: View, at: Date} | undefined} */
let shown;

function currentPage() {
	const { page } = currentAddress();
	return Object.hasOwn(PAGES, page) ? page : 'overview';
}

function showHeader() {
	patch(byId('pages'), Object.keys(PAGES).map((page) =>
		page !== 'search' && h('a', { href: addressOf(page), 'aria-current': page === currentPage() && 'page' }, capitalize(page))));
	// Reloading forgets the token, and everything that was read with it.
	const logOut = h('button', { onclick: () => location.reload() }, 'Log out');
	patch(byId('account'), account.user && [muted(account.user), logOut]);
}

/** @param {View} view @param {Content} freshness */
function showPage(view, freshness) {
	const title = capitalize(currentPage());
	document.title = [currentAddress().query.name, title, 'Conclave'].filter(Boolean).join(' · ');
	patch(byId('page'), [
		h('div.title',
			h('h1', { id: 'title', tabindex: '-1' }, title),
			commands(view.command),
			h('p.source',
				settings.mode === 'read-only' && h('span.badge', 'read-only'),
				settings.server && muted(`asked ${settings.server}`),
				freshness)),
		h('div.content', { key: title }, view.content),
	]);
}

/** @param {Date} at */
function timeTag(at) {
	return h('time', { datetime: at.toISOString() }, time(at.getTime()));
}

async function load() {
	if (!settings.mode) await loadSettings();
	// Over TLS a client certificate may name the user, so there the server decides whether a login is needed.
	if (settings.login && !account.token && location.protocol === 'http:') return askForLogin;
	const { hash } = location;
	const { page, query } = currentAddress();
	const view = await PAGES[currentPage()](query, shown?.hash !== hash);
	return () => {
		if (hash !== location.hash) return;
		const before = shown;
		const hadFocus = byId('page').contains(document.activeElement);
		const selectedLink = /** @type {HTMLElement | null} */ (document.querySelector('td > a[aria-current]'));
		shown = { hash, page, name: query.name, view, at: new Date() };
		patch(byId('failure'), null);
		showPage(view, mark('good', ['live ', timeTag(shown.at)]));

		// The focus follows the user into a detail and back, and is never left on an element that has gone.
		const detail = document.getElementById('detail-title');
		const isOtherPage = before && before.page !== page;
		if (isOtherPage) scrollTo(0, 0);
		if (before && (isOtherPage || before.name !== query.name) && document.activeElement !== searchField) {
			(detail ?? (selectedLink?.isConnected ? selectedLink : byId('title'))).focus();
		} else if (hadFocus && document.activeElement === document.body) {
			(detail ?? byId('title')).focus({ preventScroll: true });
		}
	};
}

/** @param {unknown} error @param {number} pauseMs */
function showFailure(error, pauseMs) {
	if (error instanceof ApiError && error.needsLogin) return askForLogin();
	const old = shown?.hash === location.hash ? shown : undefined;
	patch(byId('failure'), h('div.banner.critical',
		h('p', mark('critical', h('strong', messageOf(error))), ' ',
			old && `This is what it said at ${time(old.at.getTime())}. `, `The next try is in ${duration(pauseMs)}.`),
		h('button', { onclick: refresh }, 'Try now')));
	const hint = ['The ', link('#/', 'overview'), ' and the log need no quorum. If this server is down, open the console of another.'];
	showPage(old?.view ?? { content: h('div.panel', empty('This page could not be loaded.', hint)) },
		mark('warning', old ? ['not live since ', timeTag(old.at)] : 'not live'));
}

function askForLogin() {
	stopPolling();
	shown = undefined;
	patch(byId('failure'), null);
	showLogin(start);
	showHeader();
}

function start() {
	settings.mode = undefined;
	showHeader();
	startPolling(load, showFailure);
}

addEventListener('hashchange', () => {
	showHeader();
	refresh();
});

addEventListener('keydown', (event) => {
	const isBusy = event.target instanceof HTMLInputElement || document.querySelector('dialog[open]');
	if (isBusy || event.ctrlKey || event.metaKey || event.altKey) return;
	if (event.key === '/') {
		event.preventDefault();
		searchField.focus();
	} else if (event.key === 'Escape') {
		document.getElementById('close')?.click();
	}
});

byId('search').onsubmit = (event) => {
	event.preventDefault();
	if (searchField.value) location.hash = addressOf('search', { text: searchField.value });
	searchField.value = '';
	searchField.blur();
};

startTheme();
start();
