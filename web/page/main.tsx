// The entry point of krgview's page (krg's web UI). esbuild bundles this file into page.js and page.css.
import 'uplot/dist/uPlot.min.css';
import './styles/base.css';
import './styles/header.css';
import './styles/stage.css';
import './styles/panels.css';
import './styles/time.css';
import './styles/floating.css';
import './styles/sizes.css';
import { render } from 'preact';
import { App } from './app';

const container = document.getElementById('app');
if (container !== null) render(<App />, container);
