// The page begins here.
import 'uplot/dist/uPlot.min.css';
import './looks/base.css';
import './looks/header.css';
import './looks/stage.css';
import './looks/panels.css';
import './looks/time.css';
import './looks/floating.css';
import './looks/sizes.css';
import { render } from 'preact';
import { App } from './app';

const container = document.getElementById('app');
if (container !== null) render(<App />, container);
