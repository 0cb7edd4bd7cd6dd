// The console follows the system's theme until the user chooses one, which the browser then remembers.
import { byId } from './dom.js';

const STORAGE_KEY = 'conclave-theme';
const systemIsDark = matchMedia('(prefers-color-scheme: dark)');
const root = document.documentElement;

function otherTheme() {
	const isDark = root.dataset.theme ? root.dataset.theme === 'dark' : systemIsDark.matches;
	return isDark ? 'light' : 'dark';
}

function labelSwitch() {
	byId('theme').textContent = otherTheme() === 'dark' ? 'Dark' : 'Light';
	byId('theme').ariaLabel = `Switch to the ${otherTheme()} theme`;
}

/** @param {(storage: Storage) => void} use */
function withStorage(use) {
	try {
		use(localStorage);
	} catch {
		// A browser that blocks storage forgets the choice at the next reload.
	}
}

export function startTheme() {
	withStorage((storage) => (root.dataset.theme = storage.getItem(STORAGE_KEY) ?? ''));
	labelSwitch();
	systemIsDark.onchange = labelSwitch;
	byId('theme').onclick = () => {
		const theme = otherTheme();
		root.dataset.theme = theme;
		withStorage((storage) => storage.setItem(STORAGE_KEY, theme));
		labelSwitch();
	};
}
