// Pages describe their elements with h(), and patch() makes the document match. Elements that stay are reused, so the
// focus and the selection survive a refresh. Strings only ever become text nodes or attribute values.

const SVG_TAGS = ['svg', 'path', 'rect', 'title'];

export class Tag {
	/** @param {string} selector @param {Attributes} attributes @param {Content} content */
	constructor(selector, attributes, content) {
		this.selector = selector;
		this.attributes = attributes;
		this.content = content;
	}
}

/**
 * Describes an element. The attribute `key` identifies it among its siblings, and `onclick` and the like are handlers.
 * @param {string} selector A tag name with optional classes, such as "td.number".
 * @param {Attributes | Content} [first] The attributes, which may be left out.
 * @param {Content[]} rest
 */
export function h(selector, first, ...rest) {
	const isContent = !first || typeof first === 'string' || first instanceof Tag || Array.isArray(first);
	return isContent ? new Tag(selector, {}, [first, rest]) : new Tag(selector, first, rest);
}

/** @param {Content} content @returns {string} */
export function textOf(content) {
	if (Array.isArray(content)) return content.map(textOf).join('');
	return content instanceof Tag ? textOf(content.content) : content || '';
}

/** @param {string} id */
export function byId(id) {
	const element = document.getElementById(id);
	if (!element) throw new Error(`The page has no element with the id ${id}.`);
	return element;
}

/** @type {WeakMap<Node, string>} */
const identities = new WeakMap();
/** @type {WeakMap<Node, Attributes>} */
const appliedAttributes = new WeakMap();

/** @param {Element} parent @param {Content} content */
export function patch(parent, content) {
	const wanted = identify(content);
	const kept = new Map();
	for (const node of [...parent.childNodes]) {
		const identity = identities.get(node) ?? '';
		if (wanted.has(identity)) kept.set(identity, node);
		else node.remove();
	}
	let next = parent.firstChild;
	for (const [identity, child] of wanted) {
		const node = kept.get(identity) ?? create(child);
		identities.set(node, identity);
		if (child instanceof Tag) update(node, child);
		else if (node.textContent !== child) node.textContent = child;
		if (node === next) next = node.nextSibling;
		else parent.insertBefore(node, next);
	}
}

/** Names each child by its selector, its key and the number of equal siblings before it. @param {Content} content */
function identify(content) {
	/** @type {Map<string, Tag | string>} */
	const children = new Map();
	const counts = new Map();
	/** @param {Content} child */
	function add(child) {
		if (Array.isArray(child)) {
			child.forEach(add);
		} else if (child) {
			const kind = child instanceof Tag ? `${child.selector} ${child.attributes.key ?? ''}` : 'text';
			counts.set(kind, (counts.get(kind) ?? 0) + 1);
			children.set(`${counts.get(kind)} ${kind}`, child);
		}
	}
	add(content);
	return children;
}

/** @param {Tag | string} child */
function create(child) {
	if (typeof child === 'string') return document.createTextNode(child);
	const [name, ...classes] = child.selector.split('.');
	const element = SVG_TAGS.includes(name) ? document.createElementNS('http://www.w3.org/2000/svg', name) : document.createElement(name);
	element.classList.add(...classes);
	return element;
}

/** @param {HTMLElement} element @param {Tag} tag */
function update(element, tag) {
	const before = appliedAttributes.get(element) ?? {};
	for (const name of Object.keys({ ...before, ...tag.attributes })) {
		const value = tag.attributes[name];
		if (name === 'value' && element instanceof HTMLInputElement) {
			// A refresh must not overwrite what the user is typing.
			if (element !== document.activeElement) element.value = String(value ?? '');
		} else if (name.startsWith('on')) {
			Reflect.set(element, name, value ?? null);
		} else if (name !== 'key' && value !== before[name]) {
			if (value === undefined || value === false) element.removeAttribute(name);
			else element.setAttribute(name, String(value));
		}
	}
	appliedAttributes.set(element, tag.attributes);
	patch(element, tag.content);
	// A choice can only be made once the options exist.
	if (element instanceof HTMLSelectElement && 'value' in tag.attributes && element.value !== tag.attributes.value) {
		element.value = String(tag.attributes.value);
	}
}
